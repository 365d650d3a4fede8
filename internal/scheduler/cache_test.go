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

// sameUncached applies an event to an engine without a cache, and checks that it makes the same decisions.
func (p *fuzzer) sameUncached(t *rapid.T, x timedEvent, decisions []Decision, refused error) {
	if p.uncached == nil || x.failover {
		p.uncached = New(p.cfg)
		p.uncached.DisableCache()
	}
	other, otherRefused := p.uncached.Apply(x.ev, x.at)
	if with, without := fmt.Sprintf("%+v %v", decisions, refused), fmt.Sprintf("%+v %v", other, otherRefused); with != without {
		t.Fatalf("with the cache: %s\nwithout: %s\n%s", with, without, p.history())
	}
}

// checkUncached compares what the two engines report between decisions.
func (p *fuzzer) checkUncached(t *rapid.T) {
	if p.uncached == nil {
		return
	}
	at, _ := p.e.Next()
	if other, _ := p.uncached.Next(); !at.Equal(other) {
		t.Fatalf("next wakeup at %s with the cache, and at %s without\n%s", at, other, p.history())
	}
	ids := p.e.queuedIDs()
	if other := p.uncached.queuedIDs(); !slices.Equal(ids, other) {
		t.Fatalf("queue %v with the cache, and %v without\n%s", ids, other, p.history())
	}
	if with, without := p.e.Snapshot().Waiting, p.uncached.Snapshot().Waiting; !reflect.DeepEqual(with, without) {
		t.Fatalf("pending with the cache: %+v\nwithout: %+v\n%s", with, without, p.history())
	}
}

// burstFuzzer builds deep queues of few shapes, in which the cache skips most gangs.
type burstFuzzer struct{ *fuzzer }

func (p burstFuzzer) Burst(t *rapid.T) {
	first := p.drawGang(t)
	var all Together
	for range rapid.IntRange(2, 8).Draw(t, "burst") {
		spec := *first.Spec
		spec.Tenant = rapid.SampledFrom([]string{"a", "b", "c", "d"}).Draw(t, "tenant")
		spec.Estimate = time.Duration(rapid.IntRange(1, 600).Draw(t, "estimate")) * time.Second
		p.seq++
		all = append(all, Submit{Gang{ID: gang.ID(fmt.Sprint("g", p.seq)), Seq: p.seq, Attempt: 1, Spec: &spec}})
	}
	_ = p.apply(t, all) // the cluster may be too small for them
}

func TestCache_SameDecisionsInDeepQueues(t *testing.T) {
	soak.Check(t, 20_000, func(t *rapid.T) int {
		p := burstFuzzer{newFuzzer(t)}
		for range 8 {
			p.Node(t)
		}
		for range 6 {
			p.Burst(t)
		}
		for range 2 {
			t.Repeat(rapid.StateMachineActions(p))
		}
		return p.eventCount
	})
}
