package guard

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/gangd/client"
)

func TestPrepareShrink(t *testing.T) {
	idle := node{laneEnds: -time.Hour}
	for name, c := range map[string]struct {
		released  node
		protected time.Duration // the age of the other node's protection
		refusal   string
	}{
		"safe":                        {idle, time.Second, ""},
		"expiring protection":         {idle, 2 * time.Minute, "gangd-protect.p"},
		"busy":                        {node{laneEnds: time.Hour}, time.Second, "has allocations"},
		"uploading":                   {node{laneEnds: -time.Hour, uploadEnds: time.Hour}, time.Second, "partial output"},
		"lost":                        {node{down: true, reconnected: true}, time.Second, "is down"},
		"down with a lane":            {node{down: true, unknown: true}, time.Second, "is down"},
		"still protected":             {node{laneEnds: time.Minute, job: "gangd-protect.p"}, time.Second, "yet to end"},
		"down and empty":              {node{down: true}, time.Second, ""},
		"lost before its termination": {node{down: true, reconnected: true, goneAt: time.Minute}, time.Second, "is down"},
		"terminated":                  {node{down: true, reconnected: true, goneAt: -time.Minute}, time.Second, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			c.released.start = time.Now()
			drained := ""
			nomad, err := api.NewClient(configOf(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("X-Nomad-Index", "1")
				w.Header().Set("X-Nomad-LastContact", "0")
				if strings.HasSuffix(r.URL.Path, "/drain") {
					var drain api.NodeUpdateDrainRequest
					_ = json.NewDecoder(r.Body).Decode(&drain)
					drained += r.URL.Path + " by " + drain.Meta["drained_by"]
				}
				switch r.URL.Path {
				case "/v1/nodes":
					_ = json.NewEncoder(w).Encode([]api.NodeListStub{
						{ID: "n", Status: map[bool]string{false: "ready", true: "down"}[c.released.down], SchedulingEligibility: "eligible"},
						{ID: "stays", Status: "ready", SchedulingEligibility: "eligible"}, {ID: "elsewhere", NodeClass: "other"},
					})
				case "/v1/allocations":
					_ = json.NewEncoder(w).Encode([]api.AllocationListStub{
						{NodeID: "stays", DesiredStatus: "run", ClientStatus: "running", CreateTime: time.Now().Add(-c.protected).UnixNano()},
					})
				default:
					c.released.ServeHTTP(w, r)
				}
			})))
			if err == nil {
				err = PrepareShrink(nomad, client.PoolStatus{Name: "p", Spot: true, Ready: 1, Draining: 1, Wanted: 1})
			}
			want := map[bool]string{true: "/v1/node/n/drain by gangd-autoscaler"}[c.released.goneAt == 0]
			if c.refusal == "" && (err != nil || drained != want) || c.refusal != "" && (drained != "" || !strings.Contains(fmt.Sprint(err), c.refusal)) {
				t.Errorf("%s: got %v, and drained %q", name, err, drained)
			}
		})
	}
}

func TestPrepareShrink_WaitsForOrderedNodes(t *testing.T) {
	if awaitsNodes(client.PoolStatus{Pending: 1, Overdue: 1, Draining: 1, Max: 4}) {
		t.Error("it waits for an abandoned order")
	}
	for _, pool := range []client.PoolStatus{{Pending: 1}, {Pending: 1, Overdue: 1, Draining: 1, Wanted: 1, Max: 4}} {
		if err := PrepareShrink(nil, pool); !errors.Is(err, errOrdersPending) {
			t.Errorf("%+v: got %v", pool, err)
		}
	}
}
