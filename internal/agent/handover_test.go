package agent

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"testing"

	"github.com/gangd/gangd/internal/agent/doctor"
	"github.com/gangd/gangd/internal/agent/handover"
)

func startEmptyNomad(t *testing.T) *httptest.Server {
	server := httptest.NewServer(http.HandlerFunc(emptyNomad))
	t.Cleanup(func() { _ = server.Config.Close() })
	return server
}

// Each agent has its own Nomad agent, as with the default nomad.address.
func TestHandover_LeaderWithoutNomadStepsDown(t *testing.T) {
	if testing.Short() {
		t.Skip("needs a real Consul")
	}
	t.Parallel()
	b := newLoadBench(t)
	config, err := os.ReadFile(b.config)
	b.must(err)
	useNomad := func(server *httptest.Server) {
		b.must(os.WriteFile(b.config, fmt.Appendf(nil, "%snomad { address = %q }\n", config, server.URL), 0o600))
	}
	leadersNomad := startEmptyNomad(t)
	useNomad(leadersNomad)
	b.startReady()
	b.await("the first agent leads", func() bool { return b.metric("gangd_leader ") == 1 })
	useNomad(startEmptyNomad(t))
	b.startFollower(freeAddress(t))

	b.must(leadersNomad.Config.Close())
	b.await("the agent with Nomad leads", func() bool { return b.metric("gangd_leader ") == 1 })
}

func TestSuccessorOutages(t *testing.T) {
	for name, c := range map[string]struct {
		other doctor.ConfigStatus
		want  []handover.Outages
	}{
		"healthy":           {doctor.ConfigStatus{StoreID: "A"}, []handover.Outages{{}}},
		"without the store": {doctor.ConfigStatus{StoreID: "A", StoreError: "hung"}, []handover.Outages{{BlobStore: true}}},
		"without Nomad":     {doctor.ConfigStatus{StoreID: "A", NomadUnreachable: true}, []handover.Outages{{Nomad: true}}},
		"another store":     {doctor.ConfigStatus{StoreID: "B"}, nil},
	} {
		if got := successorOutages([]doctor.ConfigStatus{c.other}, "A"); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
