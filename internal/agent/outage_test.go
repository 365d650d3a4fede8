package agent

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/node/link"
)

// While Consul is killed or stopped, gangs keep running, no submission is accepted, no order is sent and no lane is
// opened. Clients are told to retry. Once Consul is back, work resumes, and nothing is duplicated.
func TestOutage_GangsSurviveConsul(t *testing.T) {
	if testing.Short() {
		t.Skip("needs a real Consul")
	}
	t.Parallel()
	b := newLoadBench(t)
	b.simulateInProcess(4, videoWork{})
	b.start()
	b.await("all nodes are ready", func() bool { return b.readyNodes() == 3 })
	b.submitMany(2, longGang)
	b.await("two gangs run", func() bool { return b.runningGangs() == 2 })
	for _, way := range []struct {
		name         string
		stop, resume func()
	}{
		{"killed", b.consul.Kill, func() { b.must(b.consul.Restart()) }},
		{"stopped", func() { b.must(b.consul.Suspend()) }, func() { b.must(b.consul.Resume()) }},
	} {
		accepted := b.runningGangs()
		way.stop()
		b.await("submissions are refused", func() bool { return b.submitStatus(t) == http.StatusServiceUnavailable })
		orders := b.cluster.orders.Load()
		opened, _ := b.cluster.lanes()
		// Wait longer than the lease, so that a surviving gang proves that its lease was renewed.
		for until := time.Now().Add(link.Lease + time.Second); time.Now().Before(until); <-time.After(time.Second) {
			if status := b.submitStatus(t); status != http.StatusServiceUnavailable {
				t.Errorf("%s: submission status = %d, want 503", way.name, status)
			}
		}
		if now, _ := b.cluster.lanes(); now != opened || b.cluster.orders.Load() != orders {
			t.Errorf("%s: without Consul %d lanes were opened, and %d orders given", way.name, now-opened, b.cluster.orders.Load()-orders)
		}
		way.resume()
		b.submitMany(1, longGang)
		// The first refused submission may have been committed when Consul came back.
		b.await("the next gang runs too", func() bool { n := b.runningGangs(); return n > accepted && n == len(b.listGangs()) })
		b.checkRanOnce(t, way.name)
	}
}

// While Nomad is down, gangs keep running. Gangs without a lane wait, which does not count as a failure. Once Nomad
// is back, each gets exactly one lane.
func TestOutage_GangsSurviveNomad(t *testing.T) {
	if testing.Short() {
		t.Skip("needs a real Consul")
	}
	t.Parallel()
	b := newLoadBench(t)
	b.simulateInProcess(4, videoWork{})
	b.start()
	b.await("all nodes are ready", func() bool { return b.readyNodes() == 3 })
	b.submitMany(2, longGang)
	b.await("two gangs run", func() bool { return b.runningGangs() == 2 })
	b.cluster.setUnavailable(true)
	b.submitMany(2, longGang)
	b.await("lanes are not opened", func() bool {
		return slices.ContainsFunc(b.listGangs(), func(g ganginfo.Status) bool { return len(g.Why) > 0 })
	})
	b.cluster.setUnavailable(false)
	b.await("all run", func() bool { return b.runningGangs() == 4 })
	for _, g := range b.listGangs() {
		if g.Failures > 0 {
			t.Errorf("gang %s has failed %d times: %s", g.ID, g.Failures, g.Why)
		}
	}
	if opened, reopened := b.cluster.lanes(); opened != 4 || reopened > 0 {
		t.Errorf("%d lanes were opened for 4 gangs, %d of them again", opened, reopened)
	}
}

// longGang is a gang that outlasts the test.
const longGang = `gang "lasting" {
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

// submitStatus submits a gang and returns the HTTP status. It fails the test for a refusal without Retry-After.
func (b *loadBench) submitStatus(t *testing.T) int {
	t.Helper()
	r := b.submit(t.Context(), strings.Replace(longGang, "lasting", "refused", 1))
	if r.status != http.StatusCreated && r.retryAfter == "" {
		t.Errorf("a submission got status %d without Retry-After", r.status)
	}
	return r.status
}

// checkRanOnce requires that all accepted gangs are in their first attempt, and that each lane was opened once.
func (b *loadBench) checkRanOnce(t *testing.T, when string) {
	t.Helper()
	all := b.listGangs()
	for _, g := range all {
		if g.Attempt != 1 {
			t.Errorf("%s: gang %s is %s at attempt %d: %s", when, g.ID, g.State, g.Attempt, g.Why)
		}
	}
	if opened, reopened := b.cluster.lanes(); opened != len(all) || reopened > 0 {
		t.Errorf("%s: %d lanes were opened for %d gangs, %d of them again", when, opened, len(all), reopened)
	}
}
