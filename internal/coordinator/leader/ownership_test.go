package leader

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

var foreignJob = msg.LaneJob{Job: "gangd.ddim.node-0.abcdef-0", Lane: "abcdef-0", Allocation: "a", Node: "node-0"}

// foreignLaneHarness is a harness whose node runs another installation's lane while laneRuns is true.
type foreignLaneHarness struct {
	*harness
	laneRuns, announced atomic.Bool
}

func (h *foreignLaneHarness) Lead(leads bool, _ gang.Sealed) {
	h.announced.CompareAndSwap(false, leads)
}

func (h *foreignLaneHarness) Watch(ctx context.Context, observe func(msg.Input)) error {
	observeNode(func(in msg.Input) {
		if _, is := in.(msg.LaneJobsListed); !is {
			observe(in)
		}
	})
	for ; ctx.Err() == nil; time.Sleep(time.Second) { // virtual time
		var list msg.LaneJobsListed
		if h.laneRuns.Load() {
			list.Jobs = append(list.Jobs, foreignJob)
		}
		observe(list)
	}
	return ctx.Err()
}

func withForeignLane(t *testing.T, runs bool, f func(*testing.T, *foreignLaneHarness)) {
	synctest.Test(t, func(t *testing.T) {
		h := &foreignLaneHarness{harness: newHarness()}
		h.laneRuns.Store(runs)
		h.loop.cfg.Nomad = h
		h.loop.cfg.Nodes = h
		ctx, cancel := context.WithCancel(t.Context())
		go h.loop.Run(ctx)
		time.Sleep(time.Minute)
		f(t, h)
		cancel()
		time.Sleep(time.Minute)
	})
}

func TestLoop_WaitsWithoutRecords(t *testing.T) {
	for name, remedy := range map[string]func(*foreignLaneHarness){
		"lanes stopped": func(h *foreignLaneHarness) { h.laneRuns.Store(false) },
		"records restored": func(h *foreignLaneHarness) {
			record := gang.Record{Version: gang.SchemaVersion, ID: "a-00000000", State: gang.Cancelled}
			h.withLock(func() { h.kv[gang.RecordKey(record.ID)] = gang.Encode(&record) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			withForeignLane(t, true, func(t *testing.T, h *foreignLaneHarness) {
				if why := h.loop.WhyNotLeading(); why == nil || !strings.Contains(why.Error(), "consul snapshot restore") || h.announced.Load() {
					t.Errorf("Waiting() = %v; leadership announced to the nodes: %v", why, h.announced.Load())
				}
				remedy(h)
				time.Sleep(time.Minute)
				if !h.loop.Leading() || h.loop.WhyNotLeading() != nil || !h.loop.ForeignLane(t.Context(), foreignJob.Lane) {
					t.Errorf("leading: %v; waiting: %v", h.loop.Leading(), h.loop.WhyNotLeading())
				}
				h.withLock(func() {
					if len(h.calls) > 0 {
						t.Errorf("calls to Nomad: %v", h.calls)
					}
				})
			})
		})
	}
}

func TestLoop_StepsDownForForeignLanes(t *testing.T) {
	withForeignLane(t, false, func(t *testing.T, h *foreignLaneHarness) {
		if !h.loop.Leading() {
			t.Error("a fresh installation does not lead")
		}
		h.laneRuns.Store(true)
		time.Sleep(time.Minute)
		if h.loop.Leading() || h.loop.WhyNotLeading() == nil {
			t.Errorf("leading: %v; waiting: %v", h.loop.Leading(), h.loop.WhyNotLeading())
		}
	})
}
