package e2e

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	nomadapi "github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/gang"
)

const loginMappings = `nomad_login {
  cache_ttl = "1s"
  mapping {
    nomad_role = "sre"
    role       = "viewer"
  }
  mapping {
    nomad_policy = "research"
    tenant       = "research"
  }
}`

// testNomadTokensLogIn uses Nomad ACL tokens, one of them from `nomad login`, as gangd tokens.
func testNomadTokensLogIn(t *testing.T, c *testCluster) {
	for _, policy := range []string{"research", "unmapped"} {
		_, err := c.nomad.ACLPolicies().Upsert(&nomadapi.ACLPolicy{Name: policy, Rules: `plugin { policy = "deny" }`}, nil)
		must(t, err)
	}
	for role, policy := range map[string]string{"researchers": "research", "sre": "unmapped"} {
		_, _, err := c.nomad.ACLRoles().Create(&nomadapi.ACLRole{Name: role, Policies: []*nomadapi.ACLRolePolicyLink{{Name: policy}}}, nil)
		must(t, err)
	}
	create := func(token nomadapi.ACLToken) *nomadapi.ACLToken {
		token.Type = "client"
		created, _, err := c.nomad.ACLTokens().Create(&token, nil)
		must(t, err)
		return created
	}
	byPolicy := create(nomadapi.ACLToken{Name: "by-policy", Policies: []string{"research"}})
	byRole := create(nomadapi.ACLToken{Roles: []*nomadapi.ACLTokenRoleLink{{Name: "sre"}}})
	unmapped := create(nomadapi.ACLToken{Policies: []string{"unmapped"}})
	loggedIn := c.nomadLogin("researchers")

	c.awaitHTTPStatus("without mappings", byPolicy.SecretID, "/v1/gangs", http.StatusUnauthorized)
	for _, agent := range c.agentNames() {
		c.configOf(agent).reload(loginMappings)
	}
	c.awaitHTTPStatus("a tenant by policy", byPolicy.SecretID, "/v1/gangs", http.StatusOK)
	c.awaitHTTPStatus("a tenant lists nodes", byPolicy.SecretID, "/v1/cluster", http.StatusForbidden)
	c.awaitHTTPStatus("a viewer by role", byRole.SecretID, "/v1/cluster", http.StatusOK)
	c.awaitHTTPStatus("an unmapped token", unmapped.SecretID, "/v1/gangs", http.StatusForbidden)
	c.awaitHTTPStatus("a management token", c.getenv("NOMAD_TOKEN"), "/v1/gangs", http.StatusForbidden)
	c.awaitHTTPStatus("an accessor ID", byPolicy.AccessorID, "/v1/gangs", http.StatusUnauthorized)

	user := *c
	user.env = append(slices.Clone(c.env), "GANGD_TOKEN_FILE=", "GANGD_NOMAD_LOGIN=1", "NOMAD_TOKEN="+loggedIn.SecretID)
	id := strings.TrimSpace(user.run("gangd", "submit", "-detach", "-label", "run=7", c.writeFile("login.hcl", gangFile("login", shape(1, 1), longParams))))
	defer c.run("gangd", "cancel", id)
	if s := c.status(gang.ID(id)); s.Tenant != "research" || s.Spec.Submitter != "user@example.com" || s.Spec.Labels["run"] != "7" {
		t.Errorf("a token named %q submitted %+v, want the mapped tenant, the user as submitter, and the label", loggedIn.Name, s.Spec)
	}

	events := c.getWithNomadToken(c.gangdURL, loggedIn.SecretID, "/v1/gangs/"+id+"/events")
	defer events.Body.Close()
	_, err := c.nomad.ACLTokens().Delete(loggedIn.AccessorID, nil)
	must(t, err)
	if _, err := io.Copy(io.Discard, events.Body); os.IsTimeout(err) || events.StatusCode != http.StatusOK || c.status(gang.ID(id)).State.Terminal() {
		t.Errorf("revocation did not end the stream: status %d, %v", events.StatusCode, err)
	}
	c.awaitHTTPStatus("a deleted token", loggedIn.SecretID, "/v1/gangs", http.StatusUnauthorized)
	_, err = c.nomad.ACLPolicies().Delete("research", nil)
	must(t, err)
	c.awaitHTTPStatus("a token whose policy was deleted", byPolicy.SecretID, "/v1/gangs", http.StatusForbidden)

	audited := c.agentOutput()
	if !strings.Contains(audited, fmt.Sprintf(`"token":"nomad:%s","name":%q`, loggedIn.AccessorID, loggedIn.Name)) {
		t.Error("the audit log does not name the submitter")
	}
	if strings.Contains(audited+c.run("consul", "kv", "get", "-recurse", "gangd/"), loggedIn.SecretID) {
		t.Error("the secret is logged or stored")
	}
}

// nomadLogin runs `nomad login` against a new JWT auth method that grants a role.
func (c *testCluster) nomadLogin(role string) (token nomadapi.ACLToken) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(c.t, err)
	key, err := x509.MarshalPKIXPublicKey(private.Public())
	must(c.t, err)
	_, _, err = c.nomad.ACLAuthMethods().Create(&nomadapi.ACLAuthMethod{
		Name: "sso", Type: "JWT", TokenLocality: "local", MaxTokenTTL: time.Hour, TokenNameFormat: "${value.user}",
		Config: &nomadapi.ACLAuthMethodConfig{
			JWTValidationPubKeys: []string{string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: key}))},
			SigningAlgs:          []string{"ES256"}, BoundAudiences: []string{"nomad"}, ClaimMappings: map[string]string{"sub": "user"},
		},
	}, nil)
	must(c.t, err)
	_, _, err = c.nomad.ACLBindingRules().Create(&nomadapi.ACLBindingRule{AuthMethod: "sso", BindType: "role", BindName: role}, nil)
	must(c.t, err)

	encode := base64.RawURLEncoding.EncodeToString
	jwt := encode([]byte(`{"alg":"ES256"}`)) + "." + encode(fmt.Appendf(nil, `{"sub":"user@example.com","aud":"nomad","iat":%d,"exp":%d}`, time.Now().Unix(), time.Now().Add(time.Hour).Unix()))
	digest := sha256.Sum256([]byte(jwt))
	r, s, err := ecdsa.Sign(rand.Reader, private, digest[:])
	must(c.t, err)
	jwt += "." + encode(append(r.FillBytes(make([]byte, 32)), s.FillBytes(make([]byte, 32))...))
	must(c.t, json.Unmarshal([]byte(c.run("nomad", "login", "-method", "sso", "-login-token", jwt, "-json")), &token))
	return token
}

// awaitHTTPStatus waits until every agent responds to a Nomad token with the given status.
func (c *testCluster) awaitHTTPStatus(who, secret, path string, status int) {
	c.t.Helper()
	for i := range c.agentNames() {
		c.eventually(waitTimeout, fmt.Sprintf("%s gets %d", who, status), func() string {
			resp := c.getWithNomadToken(c.addressOf(i), secret, path)
			defer resp.Body.Close()
			body, _ := io.ReadAll(resp.Body)
			return missingUnless(resp.StatusCode == status, "%d %s", resp.StatusCode, body)
		})
	}
}

func (c *testCluster) getWithNomadToken(address, secret, path string) *http.Response {
	req, err := http.NewRequest(http.MethodGet, address+path, nil)
	must(c.t, err)
	req.Header.Set("X-Nomad-Token", secret)
	resp, err := (&http.Client{Timeout: waitTimeout, Transport: c.anonymousTransport()}).Do(req)
	must(c.t, err)
	return resp
}

func (c *testCluster) agentNames() (names []string) {
	files, err := filepath.Glob(filepath.Join(c.dir, "gangd-*", "agent.hcl"))
	must(c.t, err)
	for _, file := range files {
		names = append(names, filepath.Base(filepath.Dir(file)))
	}
	return names
}

// agentOutput returns the logs, audit logs and recordings of all agents.
func (c *testCluster) agentOutput() string {
	var all []byte
	for _, pattern := range []string{"logs/gangd-*.log", "gangd-*/*.jsonl"} {
		files, err := filepath.Glob(filepath.Join(c.dir, pattern))
		must(c.t, err)
		for _, file := range files {
			text, err := os.ReadFile(file)
			must(c.t, err)
			all = append(all, text...)
		}
	}
	return string(all)
}
