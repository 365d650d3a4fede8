package consul

import (
	"bytes"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/consul/consultest"
)

// securedConsul starts a server with ACLs, and returns a client with its management token. Each such server has the
// same node name, and a node ID of its own.
func securedConsul(t *testing.T) (*consultest.Server, *api.Client) {
	t.Helper()
	server, err := consultest.StartSecured("../../../.bin", managementToken)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(server.Remove)
	root, err := api.NewClient(&api.Config{Address: server.Addr, Token: managementToken})
	if err != nil {
		t.Fatal(err)
	}
	return server, root
}

// The agents have the shipped ACL policy, which lets them write no node.
func TestCampaign_AfterARestoreOntoANewServer(t *testing.T) {
	if testing.Short() {
		t.Skip("needs a real Consul")
	}
	t.Parallel()
	server, root := securedConsul(t)
	token := tokenOf(t, root, "gangd.consul.policy.hcl")
	startAgent := func(name, linkAddr string) *Store {
		s, err := Open(Config{
			Address: server.Addr, Token: token, Identity: Identity{Name: name, HTTPAddr: "127.0.0.1:4750", LinkAddr: linkAddr},
			Log: hclog.New(&hclog.LoggerOptions{Name: name, Output: testWriter{t}}),
		})
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	wantLinks := func(s *Store, want ...string) {
		t.Helper()
		if got, err := s.Instances(t.Context(), gang.LinkService); !slices.Equal(got, want) {
			t.Errorf("nodes find the agents at %v (error: %v), want %v", got, err, want)
		}
	}
	wantStaleNodes := func(s *Store, want ...string) {
		t.Helper()
		if got, err := s.StaleNodes(t.Context()); !slices.Equal(got, want) || err != nil {
			t.Errorf("the stale nodes are %v (error: %v), want %v", got, err, want)
		}
	}

	old := campaign(t, startAgent("a", "127.0.0.1:1001"))
	wantStaleNodes(old.store)
	if _, err := old.Commit(t.Context(), []gang.Batch{{{Key: "gangs/before", Value: []byte("x")}}}); err != nil {
		t.Fatal(err)
	}
	snapshot := saveSnapshot(t, root)
	old.finish()
	server.Kill()

	server, root = securedConsul(t)
	if err := root.Snapshot().Restore(nil, bytes.NewReader(snapshot)); err != nil {
		t.Fatal(err)
	}
	// The old host had another address. A restart makes the Consul agent sync its node now, instead of within two minutes.
	entry, _, err := root.Catalog().Node("test", nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := root.Catalog().Register(&api.CatalogRegistration{ID: entry.Node.ID, Node: "test", Address: "127.0.0.9"}, nil); err != nil {
		t.Fatal(err)
	}
	server.Kill()
	if err := server.Restart(); err != nil {
		t.Fatal(err)
	}
	awaitLog(t, server, "failed to sync remote state")

	// In the snapshot, the agent's previous process holds the lock.
	a := startAgent("a", "0.0.0.0:1002")
	term := campaign(t, a)
	if found, err := a.Load(t.Context(), "gangs/"); err != nil || len(found) != 1 {
		t.Errorf("the leader finds %v (error: %v), want the restored record", found, err)
	}
	wantLinks(a, "127.0.0.1:1002")
	wantStaleNodes(a, "test")

	term.finish() // the process dies, and starts again
	previous := term.session
	a = startAgent("a", "127.0.0.1:1003")
	term = campaign(t, a)
	if session, _, err := root.Session().Info(previous, nil); session != nil || err != nil {
		t.Errorf("the previous process's session is %+v (error: %v), want it ended, so that the new one need not wait", session, err)
	}
	wantLinks(a, "127.0.0.1:1003")

	term.finish() // the process dies, and an agent that the snapshot lacks takes over
	b := startAgent("b", "127.0.0.1:1004")
	term = campaign(t, b)
	if err := a.Deregister(t.Context()); err != nil {
		t.Error(err)
	}
	wantLinks(b, "127.0.0.1:1004")

	// The manual's repair ends the term, and the agent leads again.
	if _, err := root.Catalog().Deregister(&api.CatalogDeregistration{Node: "test"}, nil); err != nil {
		t.Fatal(err)
	}
	await(t, "end of the term", term.Lost())
	campaign(t, b)
	if stale, err := b.findStaleNode(t.Context()); stale != nil || err != nil {
		t.Errorf("after the repair, the stale node is %+v (error: %v), want none", stale, err)
	}
	wantStaleNodes(b)
}

func saveSnapshot(t *testing.T, root *api.Client) []byte {
	t.Helper()
	stream, _, err := root.Snapshot().Save(&api.QueryOptions{RequireConsistent: true})
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Close()
	snapshot, err := io.ReadAll(stream)
	if err != nil {
		t.Fatal(err)
	}
	return snapshot
}

func awaitLog(t *testing.T, server *consultest.Server, text string) {
	t.Helper()
	for deadline := time.After(waitTimeout); !strings.Contains(server.Log(), text); {
		select {
		case <-deadline:
			t.Fatalf("Consul has not logged %q after %s:\n%s", text, waitTimeout, server.Log())
		case <-time.After(20 * time.Millisecond):
		}
	}
}
