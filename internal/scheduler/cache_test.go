package scheduler

import (
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/sim/soak"
)

// checkUncachedDecisions applies an event to an engine without a cache, and checks that it makes the same decisions.
func (fz *fuzzer) checkUncachedDecisions(t *rapid.T, timed timedEvent, decisions []Decision, refused error) {
	if fz.uncached == nil || timed.failover {
		fz.uncached = New(fz.cfg)
		fz.uncached.DisableCache()
	}
	other, otherRefused := fz.uncached.Apply(timed.ev, timed.at)
	if with, without := fmt.Sprintf("%+v %v", decisions, refused), fmt.Sprintf("%+v %v", other, otherRefused); with != without {
		t.Fatalf("with the cache: %s\nwithout: %s\n%s", with, without, fz.history())
	}
}

// checkUncached compares what the two engines report between decisions.
func (fz *fuzzer) checkUncached(t *rapid.T) {
	if fz.uncached == nil {
		return
	}
	at, _ := fz.e.Next()
	if other, _ := fz.uncached.Next(); !at.Equal(other) {
		t.Fatalf("next wakeup at %s with the cache, and at %s without\n%s", at, other, fz.history())
	}
	ids := fz.e.queuedIDs()
	if other := fz.uncached.queuedIDs(); !slices.Equal(ids, other) {
		t.Fatalf("queue %v with the cache, and %v without\n%s", ids, other, fz.history())
	}
	if with, without := fz.e.Snapshot().Waiting, fz.uncached.Snapshot().Waiting; !reflect.DeepEqual(with, without) {
		t.Fatalf("pending with the cache: %+v\nwithout: %+v\n%s", with, without, fz.history())
	}
}

// burstFuzzer builds deep queues of few shapes, in which the cache skips most gangs.
type burstFuzzer struct{ *fuzzer }

func (fz burstFuzzer) Burst(t *rapid.T) {
	first := fz.drawGang(t)
	var all Together
	for range rapid.IntRange(2, 8).Draw(t, "burst") {
		spec := *first.Spec
		spec.Tenant = rapid.SampledFrom([]string{"a", "b", "c", "d"}).Draw(t, "tenant")
		spec.Estimate = time.Duration(rapid.IntRange(1, 600).Draw(t, "estimate")) * time.Second
		fz.seq++
		all = append(all, Submit{Gang{ID: gang.ID(fmt.Sprint("g", fz.seq)), Seq: fz.seq, Attempt: 1, Spec: &spec}})
	}
	_ = fz.apply(t, all) // Ignore refusals, because the cluster may be too small for these gangs.
}

func TestCache_SameDecisionsInDeepQueues(t *testing.T) {
	soak.Check(t, 20_000, func(t *rapid.T) int {
		fz := burstFuzzer{newFuzzer(t)}
		for range 8 {
			fz.Node(t)
		}
		for range 6 {
			fz.Burst(t)
		}
		for range 2 {
			t.Repeat(rapid.StateMachineActions(fz))
		}
		return fz.eventCount
	})
}
