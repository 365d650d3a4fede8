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
	private string // host
	dir     string
	rules   policy.Rules
}

func newPrivateOrigin(t *testing.T) *privateOrigin {
	p := &privateOrigin{origin: newOrigin(newFixture(t)), dir: os.Getenv("DOCKER_CONFIG")}
	t.Setenv("PATH", p.dir+":"+os.Getenv("PATH"))
	server := httptest.NewServer(p)
	t.Cleanup(server.Close)
	p.private = server.Listener.Addr().String()
	p.rules.Tenants = map[string]policy.Tenant{"acme": {Images: policy.Images{Credentials: []string{p.private + "/team/*"}}}}
	p.write("config.json", fmt.Sprintf(`{"credHelpers": {%q: "standin"}}`, p.private))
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

func (p *privateOrigin) revoke() { p.rules = policy.Rules{} }

// pin submits once. Without a password, the gang has no credentials of its own.
func (p *privateOrigin) pin(tenant, reference, password string) (gang.Spec, error) {
	specs := []gang.Spec{{Tenant: tenant, Overrides: &gang.Overrides{Image: p.private + "/" + reference}}}
	if password != "" {
		specs[0].Overrides.ImageAuth = &gang.RegistryAuth{Username: "ci", Password: password}
	}
	release, err := p.r.PinImages(p.t.Context(), specs, p.rules)
	if err == nil {
		release()
	}
	return specs[0], err
}

func (p *privateOrigin) outcome(tenant, reference, password string) (spec gang.Spec, err error) {
	p.eventually("the import ends", func() bool {
		spec, err = p.pin(tenant, reference, password)
		return !errors.Is(err, catalog.ErrConverting)
	})
	return spec, err
}

func (p *privateOrigin) pulls(tenant, reference, password string) gang.Spec {
	p.t.Helper()
	spec, err := p.outcome(tenant, reference, password)
	p.must(err)
	return spec
}

func (p *privateOrigin) isDenied(tenant, reference, password string, remedies ...string) {
	p.t.Helper()
	_, err := p.outcome(tenant, reference, password)
	if !errors.As(err, new(*gang.RefusedError)) {
		p.t.Fatalf("%s of %s: got %v, want a refusal", reference, tenant, err)
	}
	for _, text := range append(remedies, "denied") {
		if !strings.Contains(err.Error(), text) {
			p.t.Errorf("%s of %s: got %v, want %q", reference, tenant, err, text)
		}
	}
}

func TestGrant_UsesTheCurrentToken(t *testing.T) {
	p := newPrivateOrigin(t)
	p.tag("team/app:1", base)
	p.wantLayers(p.pulls("acme", "team/app:1", ""), base)

	p.write("token", "token-2")
	_, digest := p.tag("team/app:1", base, monday)
	p.wantLayers(p.pulls("acme", "team/app:1", ""), base, monday)

	p.write("token", "token-3")
	p.failOver()
	p.wantLayers(p.pulls("acme", "team/app:1", ""), base, monday)

	p.setHelper("exit 1")
	p.wantLayers(p.pulls("acme", "team/app@"+digest, ""), base, monday) // as a rerun does
	p.locked(func() {
		for key, value := range p.records {
			if strings.Contains(string(value), "token-") {
				t.Errorf("%s holds a token: %s", key, value)
			}
		}
	})
}

func TestGrant_TokenExpiresDuringAnImport(t *testing.T) {
	p := newPrivateOrigin(t)
	p.tag("team/app:1", base, monday)
	p.locked(func() {
		p.match = weights.Sum(base)
		p.status = func(*http.Request) int {
			p.write("token", "token-2")
			return 0
		}
	})
	p.wantLayers(p.pulls("acme", "team/app:1", ""), base, monday)
}

func TestGrant_OwnCredentialsComeFirst(t *testing.T) {
	p := newPrivateOrigin(t)
	p.tag("team/app:1", base)
	p.isDenied("acme", "team/app:1", "wrong", "the credentials in image_auth")
	p.setHelper("exit 1")
	p.pulls("acme", "team/app:1", ownPassword)
}

func TestGrant_CoversOnlyItsTenantAndRepositories(t *testing.T) {
	p := newPrivateOrigin(t)
	index, platform := p.tag("team/app:1", base)
	p.tag("finance/app:1", base)
	p.pulls("acme", "team/app:1", "")
	p.eventually("the operator has the image too", func() bool { return p.r.Pull(t.Context(), p.private+"/team/app:1") == nil })

	p.isDenied("acme", "finance/app:1", "", "image_auth", "image_credentials")
	for _, reference := range []string{"team/app:1", "team/app@" + index, "team/app@" + platform, "team/app:1@" + platform} {
		p.isDenied("other", reference, "", "image_auth", `image_credentials in the agent's tenant "other" block`)
	}
}

func TestGrant_RevocationCoversStoredImages(t *testing.T) {
	p := newPrivateOrigin(t)
	index, platform := p.tag("team/app:1", base)
	p.pulls("acme", "team/app:1", "")
	p.pulls("acme", "team/app@"+platform, "unchecked") // grants no access, because the registry is not contacted
	p.revoke()
	p.failOver()

	p.respondWith("", http.StatusServiceUnavailable)
	if _, err := p.outcome("acme", "team/app:1", ownPassword); !errors.Is(err, gang.ErrNotNow) {
		t.Errorf("during an outage: got %v, want no fallback to the stored image", err)
	}
	p.respondWith("", 0)
	for _, reference := range []string{"team/app@" + index, "team/app@" + platform, "team/app:1"} {
		p.isDenied("acme", reference, "", "image_credentials")
	}

	p.pulls("acme", "team/app:1", ownPassword)
	p.pulls("acme", "team/app@"+platform, "") // a rerun of that gang
	p.wantDownloads(base, 1)
}

func TestGrant_FailingHelperIsAnOutage(t *testing.T) {
	p := newPrivateOrigin(t)
	p.tag("team/app:1", base)
	p.tag("team/app:2", monday)
	want := p.pulls("acme", "team/app:1", "").Pins[0]
	p.setHelper("exit 1")

	if got := p.pulls("acme", "team/app:1", ""); got.Pins[0] != want || !strings.Contains(got.ImageWarning, "credential helper") {
		t.Errorf("got %v with warning %q, want the stored image", got.Pins, got.ImageWarning)
	}
	if _, err := p.outcome("acme", "team/app:2", ""); !errors.Is(err, gang.ErrNotNow) || !strings.Contains(err.Error(), "credential helper") {
		t.Errorf("a new tag: got %v", err)
	}
	p.setHelper(tokenHelper)
	p.wantLayers(p.pulls("acme", "team/app:2", ""), monday)
}

func TestGrant_DenialNamesTheAgentsCredentials(t *testing.T) {
	p := newPrivateOrigin(t)
	p.setHelper(`echo '{"Username": "AWS", "Secret": "expired"}'`)
	p.isDenied("acme", "team/app:1", "", "refused the agent's Docker credentials")
	// ECR's helper responds this way when it has no AWS credentials.
	p.setHelper("echo credentials not found in native keychain; exit 1")
	p.isDenied("acme", "team/app:1", "", "the agent has no Docker credentials for "+p.private)
}
