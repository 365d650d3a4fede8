package agent

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad"
)

// The fake jobs match what Nomad 1.6.1 and 1.11.3 return after a node's client was suspended.
func TestFindLeftovers_PurgesOnlyOwnLanesThatHaveEnded(t *testing.T) {
	const own, other gang.Installation = "aaaaaa", "bbbbbb"
	const timer, stop = "max-disconnect-timeout", "job-deregister"
	type job struct {
		of                       gang.Installation
		recorded                 bool
		evaluation, status, node string
		want                     string
	}
	jobs := make(map[string]job)
	want := make(map[gang.LaneID]string)
	census := coordinator.Census{Installation: own}
	for name, j := range map[gang.ID]job{
		"returned":    {own, false, timer, "complete", "registered", "purge"},
		"node-purged": {own, false, timer, "unknown", "absent", "purge"},
		"node-down":   {own, false, timer, "unknown", "registered", "wait"},
		"recorded":    {own, true, timer, "complete", "registered", ""},
		"foreign":     {other, false, timer, "complete", "registered", ""},
		"just-closed": {own, false, stop, "complete", "registered", ""},
	} {
		lane := j.of.LaneID(name, gang.Fence{}, 1, 0)
		jobs[gang.LaneJobID("ddim", "00000000", lane)+"/dispatch-1"] = j
		want[lane] = j.want
		if j.recorded {
			census.Lanes = append(census.Lanes, gang.Lane{ID: lane})
		}
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/jobs", func(w http.ResponseWriter, _ *http.Request) {
		var stubs []map[string]string
		for id := range jobs {
			stubs = append(stubs, map[string]string{"ID": id})
		}
		json.NewEncoder(w).Encode(stubs)
	})
	mux.HandleFunc("GET /v1/job/{id}/evaluations", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `[{"Status": "pending", "TriggeredBy": %q}]`, jobs[r.PathValue("id")].evaluation)
	})
	mux.HandleFunc("GET /v1/job/{id}/allocations", func(w http.ResponseWriter, r *http.Request) {
		j := jobs[r.PathValue("id")]
		fmt.Fprintf(w, `[{"ClientStatus": %q, "NodeID": %q}]`, j.status, j.node)
	})
	mux.HandleFunc("GET /v1/node/registered", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "{}") })
	server := httptest.NewServer(mux)
	defer server.Close()
	client, err := openNomad(&config.Agent{Nomad: config.Nomad{Address: server.URL}}, nil)
	if err != nil {
		t.Fatal(err)
	}

	found, err := findLeftovers(t.Context(), client, func(context.Context) (coordinator.Census, error) { return census, nil })
	got := make(map[gang.LaneID]string)
	for _, f := range found {
		var id string
		fmt.Sscanf(f.Problem, "job %s", &id)
		_, lane, _ := nomad.LaneOf(id)
		got[lane] = map[string]string{"": "wait", id: "purge"}[f.Job]
	}
	maps.DeleteFunc(want, func(_ gang.LaneID, action string) bool { return action == "" })
	if err != nil || !maps.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
	if found, _ := findLeftovers(t.Context(), client, func(context.Context) (coordinator.Census, error) { return census, gang.ErrNotLeading }); len(found) > 0 {
		t.Errorf("a deposed leader found %v", found)
	}
}
