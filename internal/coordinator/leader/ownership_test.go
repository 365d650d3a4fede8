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

// occupied is a bench whose node runs a foreign lane while runs is set.
type occupied struct {
	*bench
	runs, toldNodes atomic.Bool
}

func (o *occupied) Lead(leads bool, _ gang.Sealed) { o.toldNodes.CompareAndSwap(false, leads) }

func (o *occupied) Watch(ctx context.Context, observe func(msg.Input)) error {
	showNode(func(in msg.Input) {
		if _, is := in.(msg.LaneJobsListed); !is {
			observe(in)
		}
	})
	for ; ctx.Err() == nil; time.Sleep(time.Second) { // virtual
		var list msg.LaneJobsListed
		if o.runs.Load() {
			list.Jobs = append(list.Jobs, foreignJob)
		}
		observe(list)
	}
	return ctx.Err()
}

func runOccupied(t *testing.T, runs bool, f func(*testing.T, *occupied)) {
	synctest.Test(t, func(t *testing.T) {
		o := &occupied{bench: newBench()}
		o.runs.Store(runs)
		o.loop.cfg.Nomad, o.loop.cfg.Nodes = o, o
		ctx, cancel := context.WithCancel(t.Context())
		go o.loop.Run(ctx)
		time.Sleep(time.Minute)
		f(t, o)
		cancel()
		time.Sleep(time.Minute)
	})
}

func TestLoop_WaitsWithoutRecords(t *testing.T) {
	for name, remedy := range map[string]func(*occupied){
		"lanes stopped": func(o *occupied) { o.runs.Store(false) },
		"records restored": func(o *occupied) {
			record := gang.Record{Version: gang.SchemaVersion, ID: "a-00000000", State: gang.Cancelled}
			o.set(func() { o.kv[gang.RecordKey(record.ID)] = gang.Encode(&record) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			runOccupied(t, true, func(t *testing.T, o *occupied) {
				if why := o.loop.Waiting(); why == nil || !strings.Contains(why.Error(), "consul snapshot restore") || o.toldNodes.Load() {
					t.Errorf("waiting: %v; told the nodes that it leads: %v", why, o.toldNodes.Load())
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
	runOccupied(t, false, func(t *testing.T, o *occupied) {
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
