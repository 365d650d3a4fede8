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

// foreignLaneHarness is a harness whose node runs another installation's lane while runs is set.
type foreignLaneHarness struct {
	*harness
	runs, announced atomic.Bool
}

func (o *foreignLaneHarness) Lead(leads bool, _ gang.Sealed) {
	o.announced.CompareAndSwap(false, leads)
}

func (o *foreignLaneHarness) Watch(ctx context.Context, observe func(msg.Input)) error {
	observeNode(func(in msg.Input) {
		if _, is := in.(msg.LaneJobsListed); !is {
			observe(in)
		}
	})
	for ; ctx.Err() == nil; time.Sleep(time.Second) { // virtual time
		var list msg.LaneJobsListed
		if o.runs.Load() {
			list.Jobs = append(list.Jobs, foreignJob)
		}
		observe(list)
	}
	return ctx.Err()
}

func withForeignLane(t *testing.T, runs bool, f func(*testing.T, *foreignLaneHarness)) {
	synctest.Test(t, func(t *testing.T) {
		o := &foreignLaneHarness{harness: newHarness()}
		o.runs.Store(runs)
		o.loop.cfg.Nomad = o
		o.loop.cfg.Nodes = o
		ctx, cancel := context.WithCancel(t.Context())
		go o.loop.Run(ctx)
		time.Sleep(time.Minute)
		f(t, o)
		cancel()
		time.Sleep(time.Minute)
	})
}

func TestLoop_WaitsWithoutRecords(t *testing.T) {
	for name, remedy := range map[string]func(*foreignLaneHarness){
		"lanes stopped": func(o *foreignLaneHarness) { o.runs.Store(false) },
		"records restored": func(o *foreignLaneHarness) {
			record := gang.Record{Version: gang.SchemaVersion, ID: "a-00000000", State: gang.Cancelled}
			o.set(func() { o.kv[gang.RecordKey(record.ID)] = gang.Encode(&record) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			withForeignLane(t, true, func(t *testing.T, o *foreignLaneHarness) {
				if why := o.loop.Waiting(); why == nil || !strings.Contains(why.Error(), "consul snapshot restore") || o.announced.Load() {
					t.Errorf("waiting: %v; told the nodes that it leads: %v", why, o.announced.Load())
				}
				remedy(o)
				time.Sleep(time.Minute)
				if !o.loop.Leading() || o.loop.Waiting() != nil || !o.loop.ForeignLane(t.Context(), foreignJob.Lane) {
					t.Errorf("leading: %v; waiting: %v", o.loop.Leading(), o.loop.Waiting())
				}
				o.set(func() {
					if len(o.calls) > 0 {
						t.Errorf("calls to Nomad: %v", o.calls)
					}
				})
			})
		})
	}
}

func TestLoop_StepsDownForForeignLanes(t *testing.T) {
	withForeignLane(t, false, func(t *testing.T, o *foreignLaneHarness) {
		if !o.loop.Leading() {
			t.Error("a fresh installation does not lead")
		}
		o.runs.Store(true)
		time.Sleep(time.Minute)
		if o.loop.Leading() || o.loop.Waiting() == nil {
			t.Errorf("leading: %v; waiting: %v", o.loop.Leading(), o.loop.Waiting())
		}
	})
}
