package agent

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link"
)

// TestConsulIsAway: while Consul is killed or stopped, gangs run on, nothing is
// accepted, ordered or opened, and who asks is told to come again. When it is back all
// goes on, and nothing is there twice.
func TestConsulIsAway(t *testing.T) {
	if testing.Short() {
		t.Skip("needs a real Consul")
	}
	t.Parallel()
	b := newLoadBench(t)
	b.simulateHere(4, videoWork{})
	b.start()
	b.await("all nodes are ready", func() bool { return b.ready() == 3 })
	b.submitMany(2, lasting)
	b.await("two gangs run", func() bool { return b.running() == 2 })
	for _, way := range []struct {
		name        string
		leave, back func()
	}{
		{"killed", b.consul.Kill, func() { b.must(b.consul.Again()) }},
		{"stopped", func() { b.must(b.consul.Suspend()) }, func() { b.must(b.consul.Resume()) }},
	} {
		accepted := b.running()
		way.leave()
		b.await("submissions are refused", func() bool { return b.refuses(t) == http.StatusServiceUnavailable })
		orders := b.yard.orders.Load()
		opened, _ := b.yard.lanes()
		// Longer than the lease, so that a gang which outlives that had it renewed.
		for until := time.Now().Add(link.Lease + time.Second); time.Now().Before(until); <-time.After(time.Second) {
			if status := b.refuses(t); status != http.StatusServiceUnavailable {
				t.Errorf("%s: a submission is answered with %d", way.name, status)
			}
		}
		if now, _ := b.yard.lanes(); now != opened || b.yard.orders.Load() != orders {
			t.Errorf("%s: without Consul %d lanes were opened, and %d orders given", way.name, now-opened, b.yard.orders.Load()-orders)
		}
		way.back()
		b.submitMany(1, lasting)
		// The first refused submission may have been committed when Consul came back.
		b.await("the next gang runs too", func() bool { n := b.running(); return n > accepted && n == len(b.list()) })
		b.ranOnce(t, way.name)
	}
}

// TestNomadIsAway: gangs run on, and those that find no lane wait, which is no failure
// of theirs. When Nomad is back, each is opened one.
func TestNomadIsAway(t *testing.T) {
	if testing.Short() {
		t.Skip("needs a real Consul")
	}
	t.Parallel()
	b := newLoadBench(t)
	b.simulateHere(4, videoWork{})
	b.start()
	b.await("all nodes are ready", func() bool { return b.ready() == 3 })
	b.submitMany(2, lasting)
	b.await("two gangs run", func() bool { return b.running() == 2 })
	b.yard.leave(true)
	b.submitMany(2, lasting)
	b.await("lanes are not opened", func() bool {
		return slices.ContainsFunc(b.list(), func(g gang.Status) bool { return len(g.Why) > 0 })
	})
	b.yard.leave(false)
	b.await("all run", func() bool { return b.running() == 4 })
	for _, g := range b.list() {
		if g.Failures > 0 {
			t.Errorf("gang %s has failed %d times: %s", g.ID, g.Failures, g.Why)
		}
	}
	if opened, again := b.yard.lanes(); opened != 4 || again > 0 {
		t.Errorf("%d lanes were opened for 4 gangs, %d of them again", opened, again)
	}
}

// lasting is a gang that runs as long as a test.
const lasting = `gang "lasting" {
  template = "sim"
  gpus = 4
  estimate = "1h"
  params = { steps = 100000, step_ms = 500 }
}`

func (b *loadBench) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

// refuses returns how a submission is refused, which says when to come again.
func (b *loadBench) refuses(t *testing.T) int {
	t.Helper()
	r := b.submit(t.Context(), strings.Replace(lasting, "lasting", "refused", 1))
	if r.status != http.StatusCreated && r.again == "" {
		t.Errorf("it is answered with %d, and does not say when to come again", r.status)
	}
	return r.status
}

// ranOnce: all gangs that were accepted run in their first attempt, in lanes that were
// opened once.
func (b *loadBench) ranOnce(t *testing.T, when string) {
	t.Helper()
	all := b.list()
	for _, g := range all {
		if g.Attempt != 1 {
			t.Errorf("%s: gang %s is %s at attempt %d: %s", when, g.ID, g.State, g.Attempt, g.Why)
		}
	}
	if opened, again := b.yard.lanes(); opened != len(all) || again > 0 {
		t.Errorf("%s: %d lanes were opened for %d gangs, %d of them again", when, opened, len(all), again)
	}
}
