package consul

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/consul/api"
	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/consul/consultest"
)

const managementToken = "8f246b77-f3e1-ff88-5b48-8ec93abf3e05"

// tokenOf creates a token with one of the policies that gangd ships for operators.
func tokenOf(t *testing.T, root *api.Client, file string) string {
	t.Helper()
	rules, err := os.ReadFile(filepath.Join("..", "..", "..", "terraform", "policies", file))
	if err != nil {
		t.Fatal(err)
	}
	name := file[:len(file)-len(".consul.policy.hcl")]
	policy, _, err := root.ACL().PolicyCreate(&api.ACLPolicy{Name: name, Rules: string(rules)}, nil)
	if err != nil {
		t.Fatal(err)
	}
	token, _, err := root.ACL().TokenCreate(&api.ACLToken{Policies: []*api.ACLTokenPolicyLink{{ID: policy.ID}}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return token.SecretID
}

// The policies in terraform/policies let an agent do everything that it needs in Consul, let nodes find it, and allow
// nothing more.
func TestPolicies_GrantLeastPrivilege(t *testing.T) {
	if testing.Short() {
		t.Skip("needs a real Consul")
	}
	server, err := consultest.StartSecured("../../../.bin", managementToken)
	if err != nil {
		t.Fatal(err)
	}
	defer server.Remove()
	clientFor := func(token string) *api.Client {
		c, err := api.NewClient(&api.Config{Address: server.Addr, Token: token})
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	agent := tokenOf(t, clientFor(managementToken), "gangd.consul.policy.hcl")
	node := tokenOf(t, clientFor(managementToken), "node.consul.policy.hcl")

	s, err := Open(Config{Address: server.Addr, Token: agent, Identity: Identity{Name: "a", HTTPAddr: "127.0.0.1:4750", LinkAddr: "127.0.0.1:4751"},
		Log: hclog.New(&hclog.LoggerOptions{Output: testWriter{t}, Level: hclog.Warn})})
	if err != nil {
		t.Fatal(err)
	}
	term := campaign(t, s)
	if _, err := term.Commit(t.Context(), []gang.Batch{{{Key: "tokens/a", Value: []byte("1")}}}); err != nil {
		t.Errorf("the leader cannot write: %v", err)
	}
	if all, err := s.Load(t.Context(), "tokens/"); err != nil || len(all) != 1 {
		t.Errorf("the agent's Load = %v, %v, want one record", all, err)
	}
	restricted, err := Open(Config{Address: server.Addr, Token: node, Identity: Identity{Name: "b", HTTPAddr: "127.0.0.1:4752", LinkAddr: "127.0.0.1:4753"}, Log: hclog.NewNullLogger()})
	if err != nil {
		t.Fatal(err)
	}
	if all, err := restricted.Load(t.Context(), "tokens/"); err == nil || !strings.Contains(err.Error(), "ACLs") {
		t.Errorf("Load without read permission = %v, %v, want an error about ACLs", all, err)
	}
	if l, err := s.Leader(t.Context()); err != nil || !l.Held || l.Name != "a" {
		t.Errorf("Leader = %+v, %v, want agent a", l, err)
	}
	found, _, err := clientFor(node).Catalog().Service(gang.LinkService, "", nil)
	if err != nil || len(found) != 1 {
		t.Errorf("a node's lookup of the link service = %v, %v, want one instance", found, err)
	}
	for port, status := range map[int]string{1: api.HealthPassing, 2: api.HealthCritical} {
		if _, err := clientFor(managementToken).Catalog().Register(&api.CatalogRegistration{
			Node: status, Address: "127.0.0.1", Service: &api.AgentService{Service: "gangd-moderation", Port: port},
			Check: &api.AgentCheck{Name: "health", Status: status},
		}, nil); err != nil {
			t.Fatal(err)
		}
	}
	if healthy, err := s.Instances(t.Context(), "gangd-moderation"); !slices.Equal(healthy, []string{"127.0.0.1:1"}) {
		t.Errorf("Instances = %v, %v, want only the healthy instance", healthy, err)
	}
	for what, try := range map[string]func() error{
		"an agent writes elsewhere": func() error { _, err := clientFor(agent).KV().Put(&api.KVPair{Key: "other/x"}, nil); return err },
		"an agent reads ACL tokens": func() error { _, _, err := clientFor(agent).ACL().TokenList(nil); return err },
		"an agent registers another service": func() error {
			return clientFor(agent).Agent().ServiceRegister(&api.AgentServiceRegistration{Name: "web"})
		},
		"a node writes gangd's records": func() error { _, err := clientFor(node).KV().Put(&api.KVPair{Key: "gangd/leader"}, nil); return err },
		"a node claims to be gangd": func() error {
			return clientFor(node).Agent().ServiceRegister(&api.AgentServiceRegistration{Name: gang.LinkService})
		},
	} {
		if try() == nil {
			t.Errorf("%s: Consul allowed it, want a denial", what)
		}
	}
	if pairs, _, _ := clientFor(node).KV().List("gangd/", nil); len(pairs) > 0 {
		t.Errorf("a node reads %d of gangd's records", len(pairs))
	}
	if err := term.Resign(t.Context()); err != nil {
		t.Error(err)
	}
	if err := s.Deregister(t.Context()); err != nil {
		t.Error(err)
	}
}
