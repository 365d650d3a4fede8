package consul

import (
	"fmt"
	"testing"

	"github.com/hashicorp/consul/api"
	"github.com/hashicorp/consul/sdk/freeport"

	"github.com/gangd/gangd/internal/auth/tlsconfig/tlstest"
	"github.com/gangd/gangd/internal/store/consul/consultest"
)

func requireAnonymousRead(t *testing.T, address string, want bool) {
	t.Helper()
	s, err := Open(Config{Address: address, Identity: Identity{Name: "a", HTTPAddr: "127.0.0.1:4750", LinkAddr: "127.0.0.1:4751"}})
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := s.client.KV().Get(s.prefix+anonymousKey, nil); err != nil {
		t.Fatalf("the agent cannot read with its credentials: %v", err)
	}
	if got := s.AnonymousCanRead(t.Context()); got != want {
		t.Errorf("at %s, an anonymous client can read: %t, want %t", address, got, want)
	}
}

func TestAnonymousCanRead_FollowsTheAnonymousTokensPolicy(t *testing.T) {
	if testing.Short() {
		t.Skip("needs a real Consul")
	}
	server, err := consultest.StartSecured("../../../.bin", managementToken)
	if err != nil {
		t.Fatal(err)
	}
	defer server.Remove()
	t.Setenv("CONSUL_HTTP_TOKEN", managementToken)
	requireAnonymousRead(t, server.Addr, false)

	root, err := api.NewClient(&api.Config{Address: server.Addr})
	if err != nil {
		t.Fatal(err)
	}
	policy, _, err := root.ACL().PolicyCreate(&api.ACLPolicy{Name: "read", Rules: `key_prefix "" { policy = "read" }`}, nil)
	if err != nil {
		t.Fatal(err)
	}
	const anonymousID = "00000000-0000-0000-0000-000000000002"
	token := &api.ACLToken{AccessorID: anonymousID, Policies: []*api.ACLTokenPolicyLink{{ID: policy.ID}}}
	if _, _, err := root.ACL().TokenUpdate(token, nil); err != nil {
		t.Fatal(err)
	}
	requireAnonymousRead(t, server.Addr, true)
}

func TestAnonymousCanRead_TrueWithDefaultAllowUnlessTLSIsMutual(t *testing.T) {
	if testing.Short() {
		t.Skip("needs a real Consul")
	}
	ca := tlstest.New(t)
	cert, key := ca.Issue("consul")
	port := freeport.GetOne(t)
	server, err := consultest.Start("../../../.bin", `acl { enabled = true default_policy = "allow" }`,
		fmt.Sprintf("ports { https = %d } tls { https { verify_incoming = true ca_file = %q cert_file = %q key_file = %q } }", port, ca.File, cert, key))
	if err != nil {
		t.Fatal(err)
	}
	defer server.Remove()
	t.Setenv("CONSUL_CACERT", ca.File)
	t.Setenv("CONSUL_CLIENT_CERT", cert)
	t.Setenv("CONSUL_CLIENT_KEY", key)
	requireAnonymousRead(t, server.Addr, true)
	requireAnonymousRead(t, fmt.Sprint("https://127.0.0.1:", port), false)
}
