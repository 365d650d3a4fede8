package registry

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
)

const (
	// tokenHelper is a credential helper that returns the content of the file "token" in its directory.
	tokenHelper = `printf '{"Username": "AWS", "Secret": "%s"}' "$(cat "${0%/*}/token")"`
	// ownPassword is a tenant's own password for the registry.
	ownPassword = "own-password"
)

// privateOrigin serves an origin's images on a second port, which requires ownPassword or the current
// token of the agent's credential helper. The tenant "acme" has a grant for its repositories team/*.
type privateOrigin struct {
	*origin
	privateHost string // the host and port that require a password
	dir         string
	rules       policy.Rules
}

func newPrivateOrigin(t *testing.T) *privateOrigin {
	p := &privateOrigin{origin: newOrigin(newFixture(t)), dir: os.Getenv("DOCKER_CONFIG")}
	t.Setenv("PATH", p.dir+":"+os.Getenv("PATH"))
	server := httptest.NewServer(p)
	t.Cleanup(server.Close)
	p.privateHost = server.Listener.Addr().String()
	p.rules.Tenants = map[string]policy.Tenant{"acme": {Images: policy.Images{Credentials: []string{p.privateHost + "/team/*"}}}}
	p.write("config.json", fmt.Sprintf(`{"credHelpers": {%q: "standin"}}`, p.privateHost))
	p.write("token", "token-1")
	p.setHelper(tokenHelper)
	return p
}

func (p *privateOrigin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	token, _ := os.ReadFile(filepath.Join(p.dir, "token"))
	_, password, found := r.BasicAuth()
	if !found || password != string(token) && password != ownPassword {
		w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	p.server.Config.Handler.ServeHTTP(w, r)
}

func (p *privateOrigin) write(name, text string) {
	p.must(os.WriteFile(filepath.Join(p.dir, name), []byte(text), 0o755))
}

func (p *privateOrigin) setHelper(script string) {
	p.write("docker-credential-standin", "#!/bin/sh\n"+script+"\n")
}

func (p *privateOrigin) revokeGrant() { p.rules = policy.Rules{} }

// pin calls PinImages once. Without a password, the gang has no credentials of its own.
func (p *privateOrigin) pin(tenant, reference, password string) (gang.Spec, error) {
	specs := []gang.Spec{{Tenant: tenant, Overrides: &gang.Overrides{Image: p.privateHost + "/" + reference}}}
	if password != "" {
		specs[0].Overrides.ImageAuth = &gang.RegistryAuth{Username: "ci", Password: password}
	}
	release, err := p.registry.PinImages(p.t.Context(), specs, p.rules)
	if err == nil {
		release()
	}
	return specs[0], err
}

func (p *privateOrigin) awaitPin(tenant, reference, password string) (spec gang.Spec, err error) {
	p.eventually("the import ends", func() bool {
		spec, err = p.pin(tenant, reference, password)
		return !errors.Is(err, catalog.ErrConverting)
	})
	return spec, err
}

func (p *privateOrigin) mustPull(tenant, reference, password string) gang.Spec {
	p.t.Helper()
	spec, err := p.awaitPin(tenant, reference, password)
	p.must(err)
	return spec
}

func (p *privateOrigin) checkDenied(tenant, reference, password string, remedies ...string) {
	p.t.Helper()
	_, err := p.awaitPin(tenant, reference, password)
	if !errors.As(err, new(*gang.RefusedError)) {
		p.t.Fatalf("pull of %s by tenant %s: got %v, want a refusal", reference, tenant, err)
	}
	for _, text := range append(remedies, "denied") {
		if !strings.Contains(err.Error(), text) {
			p.t.Errorf("pull of %s by tenant %s: got %v, want %q", reference, tenant, err, text)
		}
	}
}

func TestGrant_UsesTheCurrentToken(t *testing.T) {
	p := newPrivateOrigin(t)
	p.pushImage("team/app:1", baseLayer)
	p.checkLayers(p.mustPull("acme", "team/app:1", ""), baseLayer)

	p.write("token", "token-2")
	_, digest := p.pushImage("team/app:1", baseLayer, mondayLayer)
	p.checkLayers(p.mustPull("acme", "team/app:1", ""), baseLayer, mondayLayer)

	p.write("token", "token-3")
	p.failOver()
	p.checkLayers(p.mustPull("acme", "team/app:1", ""), baseLayer, mondayLayer)

	p.setHelper("exit 1")
	p.checkLayers(p.mustPull("acme", "team/app@"+digest, ""), baseLayer, mondayLayer) // a digest needs no credentials; a rerun pulls this way
	p.withLock(func() {
		for key, value := range p.records {
			if strings.Contains(string(value), "token-") {
				t.Errorf("%s holds a token: %s", key, value)
			}
		}
	})
}

func TestGrant_TokenExpiresDuringAnImport(t *testing.T) {
	p := newPrivateOrigin(t)
	p.pushImage("team/app:1", baseLayer, mondayLayer)
	p.withLock(func() {
		p.match = weights.Sum(baseLayer)
		p.status = func(*http.Request) int {
			p.write("token", "token-2")
			return 0
		}
	})
	p.checkLayers(p.mustPull("acme", "team/app:1", ""), baseLayer, mondayLayer)
}

func TestGrant_OwnCredentialsComeFirst(t *testing.T) {
	p := newPrivateOrigin(t)
	p.pushImage("team/app:1", baseLayer)
	p.checkDenied("acme", "team/app:1", "wrong", "the credentials in image_auth")
	p.setHelper("exit 1")
	p.mustPull("acme", "team/app:1", ownPassword)
}

func TestGrant_CoversOnlyItsTenantAndRepositories(t *testing.T) {
	p := newPrivateOrigin(t)
	index, platform := p.pushImage("team/app:1", baseLayer)
	p.pushImage("finance/app:1", baseLayer)
	p.mustPull("acme", "team/app:1", "")
	p.eventually("the operator has the image too", func() bool { return p.registry.Pull(t.Context(), p.privateHost+"/team/app:1") == nil })

	p.checkDenied("acme", "finance/app:1", "", "image_auth", "image_credentials")
	for _, reference := range []string{"team/app:1", "team/app@" + index, "team/app@" + platform, "team/app:1@" + platform} {
		p.checkDenied("other", reference, "", "image_auth", `image_credentials in the agent's tenant "other" block`)
	}
}

func TestGrant_RevocationCoversStoredImages(t *testing.T) {
	p := newPrivateOrigin(t)
	index, platform := p.pushImage("team/app:1", baseLayer)
	p.mustPull("acme", "team/app:1", "")
	p.mustPull("acme", "team/app@"+platform, "unchecked") // this password gives no lasting access, because the registry is not contacted
	p.revokeGrant()
	p.failOver()

	p.respondWith("", http.StatusServiceUnavailable)
	if _, err := p.awaitPin("acme", "team/app:1", ownPassword); !errors.Is(err, gang.ErrNotNow) {
		t.Errorf("during an outage: got %v, want no fallback to the stored image", err)
	}
	p.respondWith("", 0)
	for _, reference := range []string{"team/app@" + index, "team/app@" + platform, "team/app:1"} {
		p.checkDenied("acme", reference, "", "image_credentials")
	}

	p.mustPull("acme", "team/app:1", ownPassword)
	p.mustPull("acme", "team/app@"+platform, "") // a rerun of that gang
	p.checkDownloads(baseLayer, 1)
}

func TestGrant_FailingHelperIsAnOutage(t *testing.T) {
	p := newPrivateOrigin(t)
	p.pushImage("team/app:1", baseLayer)
	p.pushImage("team/app:2", mondayLayer)
	want := p.mustPull("acme", "team/app:1", "").Pins[0]
	p.setHelper("exit 1")

	if got := p.mustPull("acme", "team/app:1", ""); got.Pins[0] != want || !strings.Contains(got.ImageWarning, "credential helper") {
		t.Errorf("got %v with warning %q, want the stored image", got.Pins, got.ImageWarning)
	}
	if _, err := p.awaitPin("acme", "team/app:2", ""); !errors.Is(err, gang.ErrNotNow) || !strings.Contains(err.Error(), "credential helper") {
		t.Errorf("pulling a new tag returned %v, want a retryable error about the credential helper", err)
	}
	p.setHelper(tokenHelper)
	p.checkLayers(p.mustPull("acme", "team/app:2", ""), mondayLayer)
}

func TestGrant_DenialNamesTheAgentsCredentials(t *testing.T) {
	p := newPrivateOrigin(t)
	p.setHelper(`echo '{"Username": "AWS", "Secret": "expired"}'`)
	p.checkDenied("acme", "team/app:1", "", "refused the agent's Docker credentials")
	// ECR's helper responds this way when it has no AWS credentials.
	p.setHelper("echo credentials not found in native keychain; exit 1")
	p.checkDenied("acme", "team/app:1", "", "the agent has no Docker credentials for "+p.privateHost)
}
