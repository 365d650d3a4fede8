package e2e

import (
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// clientAs returns an API client with the token in a file of the cluster's directory.
func (c *testCluster) clientAs(file string) *client.Client {
	c.t.Helper()
	secret, err := os.ReadFile(filepath.Join(c.dir, file))
	must(c.t, err)
	out, err := client.New(client.Config{Address: c.gangdURL, Token: strings.TrimSpace(string(secret))})
	must(c.t, err)
	return out
}

// runWithToken runs gangd with the token in a file of the cluster's directory.
func (c *testCluster) runWithToken(file string, args ...string) (string, error) {
	other := *c
	other.env = append(append([]string(nil), c.env...), "GANGD_TOKEN_FILE="+filepath.Join(c.dir, file))
	return other.tryRun("gangd", args...)
}

// testTokenAccess checks access control. Nodes with tokens run a tenant's gang to completion, another tenant gets
// "not found" for it, and requests without a token are rejected. It counts all tokens, so it must run before the
// subtests that create more.
func testTokenAccess(t *testing.T, c *testCluster) {
	for _, tenant := range []string{"acme", "other"} {
		c.run("gangd", "token", "create", "-tenant", tenant, "-out", filepath.Join(c.dir, tenant))
	}
	file := c.writeFile("sea.hcl", gangFile("sea", "  gpus = 16\n  gpus_per_node = 8", pacedParams(300*time.Millisecond)))
	out, err := c.runWithToken("acme", "submit", "-detach", file)
	must(t, err)
	id := gang.ID(strings.TrimSpace(out))

	c.awaitState(id, waitTimeout, gang.Running)
	c.requireNoLeakedSecrets("operator.token", "client-0/gangd.token", "client-1/gangd.token")
	for _, verb := range []string{"status", "explain", "cancel", "hold"} {
		if out, err := c.runWithToken("other", verb, string(id)); err == nil || !strings.Contains(out, gang.ErrNotFound.Error()) {
			t.Errorf("gangd %s as another tenant: got %v, want a not-found error\n%s", verb, err, out)
		}
	}
	if _, err := c.clientAs("acme").Cluster(t.Context()); client.ErrorCode(err) != client.CodeForbidden {
		t.Errorf("listing nodes as a tenant: got %v, want forbidden", err)
	}
	if _, err := c.clientAs("client-0/gangd.token").Gangs(t.Context(), client.GangFilter{}); client.ErrorCode(err) != client.CodeForbidden {
		t.Errorf("listing gangs as a node: got %v, want forbidden", err)
	}
	consul, err := url.Parse(c.getenv("CONSUL_HTTP_ADDR"))
	must(t, err)
	basePort, err := strconv.Atoi(consul.Port())
	must(t, err)
	requireTokens(t, basePort)
	if s := c.awaitState(id, waitTimeout, gang.Succeeded); s.Tenant != "acme" || s.Artifact == nil {
		t.Errorf("the gang ended as %+v, want tenant acme and an artifact", s)
	}
	saved := filepath.Join(c.dir, "sea.mp4")
	_, err = c.runWithToken("acme", "submit", "-o", saved, file)
	must(t, err)

	var list client.Tokens
	must(t, c.get("/v1/tokens", &list))
	if all := len(c.nodes()) + 2; len(list.Tokens) != all {
		t.Errorf("got tokens %+v, want %d tokens", list.Tokens, all)
	}
	for _, token := range list.Tokens {
		if token.Tenant == "acme" {
			c.run("gangd", "token", "revoke", token.ID)
		}
	}
	c.eventually(waitTimeout, "the revoked token is refused", func() string {
		if out, err := c.runWithToken("acme", "status"); err == nil {
			return out
		}
		return ""
	})
	c.requireNoLeakedSecrets("acme", "other", "operator.token", "client-0/gangd.token")
}

// requireNoLeakedSecrets checks that no log, record or process contains the secrets in the files.
func (c *testCluster) requireNoLeakedSecrets(files ...string) {
	c.t.Helper()
	places := map[string]string{"Consul": c.run("consul", "kv", "export", "gangd/")}
	logs, err := filepath.Glob(filepath.Join(c.dir, "logs", "*.log"))
	must(c.t, err)
	lanes, err := filepath.Glob(filepath.Join(c.dir, "client-*", "state", "*", "*.json"))
	must(c.t, err)
	for _, path := range append(append(logs, lanes...), filepath.Join(c.dir, "gangd-0", "audit.jsonl"), filepath.Join(c.dir, "gangd-0", "record.jsonl")) {
		text, err := os.ReadFile(path)
		must(c.t, err)
		places[path] = string(text)
	}
	for _, p := range processes() {
		places["process "+p.cmdline] = p.cmdline + strings.Join(p.env, "\n")
	}
	for _, file := range files {
		secret, err := os.ReadFile(filepath.Join(c.dir, file))
		must(c.t, err)
		for place, text := range places {
			if strings.Contains(text, strings.TrimSpace(string(secret))) {
				c.t.Errorf("%s holds the secret of %s", place, file)
			}
		}
	}
	if !strings.Contains(places[filepath.Join(c.dir, "gangd-0", "audit.jsonl")], `"tenant":"acme"`) {
		c.t.Error("the audit log has no entry for tenant acme")
	}
}
