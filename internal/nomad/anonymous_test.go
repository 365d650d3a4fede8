package nomad

import (
	"crypto/tls"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"testing"

	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/auth/tlsconfig/tlstest"
)

func TestAnonymousNamespace_FollowsTheAnonymousPolicy(t *testing.T) {
	if testing.Short() {
		t.Skip("needs a real Nomad")
	}
	const management = "2b778dd9-f5f1-6f29-b4b4-9a5fa948757a"
	a, err := startAgent(false, "acl {\n  enabled = true\n}\n", management, func(client *api.Client) error {
		_, _, err := client.ACLTokens().BootstrapOpts(management, nil)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(a.remove)
	t.Setenv("NOMAD_TOKEN", management)
	c := openClient(t, a)
	restricted := &api.Namespace{Name: "a-team", Capabilities: &api.NamespaceCapabilities{EnabledTaskDrivers: []string{"docker"}}}
	if _, err := c.api.Namespaces().Register(restricted, nil); err != nil {
		t.Fatal(err)
	}
	if got := c.AnonymousNamespace(t.Context()); got != "" {
		t.Errorf("without an anonymous policy: got namespace %q, want none", got)
	}
	for rules, want := range map[string]string{
		`namespace "*" { policy = "read" }`:                    "",
		`namespace "*" { policy = "write" }`:                   "default",
		`namespace "a-team" { capabilities = ["submit-job"] }`: "a-team",
	} {
		if _, err := c.api.ACLPolicies().Upsert(&api.ACLPolicy{Name: "anonymous", Rules: rules}, nil); err != nil {
			t.Fatal(err)
		}
		if got := c.AnonymousNamespace(t.Context()); got != want {
			t.Errorf("%s: got %q, want %q", rules, got, want)
		}
	}
	if jobs, _, err := c.api.Jobs().List(&api.QueryOptions{Namespace: "*"}); err != nil || len(jobs) > 0 {
		t.Errorf("the check left %d jobs: %v", len(jobs), err)
	}
}

func TestAnonymousNamespace_WithoutACLsOnlyMutualTLSRefuses(t *testing.T) {
	backend, err := url.Parse(nomadAgent(t).addr)
	if err != nil {
		t.Fatal(err)
	}
	cert, key := tlstest.New(t).Issue("gangd")
	t.Setenv("NOMAD_CLIENT_CERT", cert)
	t.Setenv("NOMAD_CLIENT_KEY", key)
	t.Setenv("NOMAD_SKIP_VERIFY", "true")
	for clientAuth, want := range map[tls.ClientAuthType]string{tls.NoClientCert: "default", tls.RequireAnyClientCert: ""} {
		front := httptest.NewUnstartedServer(httputil.NewSingleHostReverseProxy(backend))
		front.TLS = &tls.Config{ClientAuth: clientAuth}
		front.StartTLS()
		t.Cleanup(front.Close)
		c := openClient(t, &agent{addr: front.URL})
		if _, _, err := c.api.Namespaces().List(nil); err != nil {
			t.Fatalf("%s: the agent cannot connect: %v", clientAuth, err)
		}
		if got := c.AnonymousNamespace(t.Context()); got != want {
			t.Errorf("%s: got %q, want %q", clientAuth, got, want)
		}
	}
}
