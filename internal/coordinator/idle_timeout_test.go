package coordinator

import (
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/telemetry"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/policy"
)

func samplesOf(n *simNode, percent int) msg.GPUsSampled {
	r := telemetry.Report{UUIDs: n.uuids, Window: gang.SampleInterval}
	for range n.uuids {
		r.GPUs = append(r.GPUs, &client.Telemetry{GPUs: 1, Percent: &percent, MemoryMiB: new(1), Celsius: new(40), Watts: new(100)})
	}
	return msg.GPUsSampled{Report: r}
}

// sampleFor repeats the inputs at the sample interval.
func (w *world) sampleFor(d time.Duration, repeat ...msg.Input) {
	for range d / gang.SampleInterval {
		w.now = w.now.Add(gang.SampleInterval)
		for _, in := range append(repeat, msg.Tick{}) {
			w.send(in)
		}
	}
}

// startingWorld runs a gang on two nodes. It has not reported a step.
func startingWorld(t *testing.T, timeout time.Duration) (w *world, g *gangs.Gang, idle []msg.Input) {
	w = readyWorld(t, 1, 2, 2)
	spec := simSpec(16, 8)
	spec.IdleTimeout = timeout
	spec.Timeouts = gang.HangTimeouts{Start: 24 * time.Hour, Step: 24 * time.Hour}
	g = w.core.gangs.Get(w.startLongRun(spec))
	if g.FastestStep() != 0 {
		t.Fatal("the gang has already reported a step")
	}
	return w, g, []msg.Input{samplesOf(w.nodes[0], 0), samplesOf(w.nodes[1], 0)}
}

// idleWorld runs a gang on two nodes, up to its first step.
func idleWorld(t *testing.T, timeout time.Duration) (w *world, g *gangs.Gang, idle []msg.Input) {
	w, g, idle = startingWorld(t, timeout)
	w.reportRankSteps(g.ID(), 1, 1000, unchanged)
	return w, g, idle
}

func TestIdleTimeout_WarnsThenStops(t *testing.T) {
	w, g, idle := idleWorld(t, time.Minute)
	status := func() *ganginfo.Status { return w.core.View().Gang(g.ID()) }
	w.sampleFor(40*time.Second, idle...)
	if s, shares := status(), w.core.View().Shares(); s.IdleWarning == "" || s.IdleMillis != 40_000 || shares.Activity.Idle != 16 {
		t.Fatalf("warning %q after %d ms; activity %+v", s.IdleWarning, s.IdleMillis, shares.Activity)
	}
	w.sampleFor(10*time.Second, idle[0], samplesOf(w.nodes[1], 1))
	if s := status(); s.IdleWarning != "" || s.IdleMillis != 0 {
		t.Fatalf("after a kernel ran: warning %q, idle for %d ms", s.IdleWarning, s.IdleMillis)
	}
	w.sampleFor(50*time.Second, idle...)
	if g.State() != gang.Running {
		t.Fatalf("%s before its timeout: %s", g.State(), g.Why())
	}
	w.sampleFor(10*time.Second, idle...)
	w.wantVerdict(g.ID(), failure.GPUsIdle, gang.PartyGang, 0)
	w.await(g.ID(), gang.Failed)
}

func TestIdleTimeout_StopsNothingWithoutEvidence(t *testing.T) {
	const long = 5 * time.Minute
	for name, pass := range map[string]func(w *world, g *gangs.Gang, idle []msg.Input){
		"no samples":       func(w *world, _ *gangs.Gang, _ []msg.Input) { w.sampleFor(long) },
		"an older node":    func(w *world, _ *gangs.Gang, idle []msg.Input) { w.sampleFor(long, idle[0]) },
		"one member works": func(w *world, _ *gangs.Gang, idle []msg.Input) { w.sampleFor(long, idle[0], samplesOf(w.nodes[1], 90)) },
		"a GPU hangs": func(w *world, _ *gangs.Gang, idle []msg.Input) {
			idle[1].(msg.GPUsSampled).GPUs[3] = nil
			w.sampleFor(long, idle...)
		},
		"gaps": func(w *world, _ *gangs.Gang, idle []msg.Input) {
			for range 6 {
				w.sampleFor(40*time.Second, idle...)
				w.sampleFor(10 * time.Second)
			}
		},
		"a checkpoint transfer": func(w *world, g *gangs.Gang, idle []msg.Input) {
			w.sampleFor(long, append(idle, msg.KeeperCheckpointProgress{Keeper: g.Lanes()[1].Keeper(), Run: g.Run()})...)
		},
		"the upload of the result": func(w *world, g *gangs.Gang, idle []msg.Input) {
			w.sampleFor(long, append(idle, msg.KeeperActivity{Keeper: g.Lanes()[0].Keeper(), Run: g.Run(), Storing: true})...)
		},
		"a blob store outage": func(w *world, g *gangs.Gang, idle []msg.Input) {
			w.send(msg.KeeperStoreWait{Keeper: g.Lanes()[0].Keeper(), Run: g.Run(), Result: true, Err: "connection refused"})
			w.sampleFor(long, idle...)
		},
		"weights are loading": func(w *world, _ *gangs.Gang, idle []msg.Input) {
			for i := range 30 {
				idle[0].(msg.GPUsSampled).GPUs[0].MemoryMiB = new(1000 * i)
				w.sampleFor(gang.SampleInterval, idle...)
			}
		},
		"after the last step": func(w *world, g *gangs.Gang, idle []msg.Input) {
			w.reportRankSteps(g.ID(), 1000, 1000, unchanged)
			w.sampleFor(long, idle...)
		},
		"a failover": func(w *world, g *gangs.Gang, idle []msg.Input) {
			w.sampleFor(50*time.Second, idle...)
			w.failOver()
			w.until(2, "the keepers", func() bool {
				lanes := w.core.gangs.Get(g.ID()).Lanes()
				return lanes[0].Connected() && lanes[1].Connected()
			})
			w.sampleFor(50*time.Second, idle...)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, g, idle := idleWorld(t, time.Minute)
			pass(w, g, idle)
			if rec := w.core.gangs.Get(g.ID()).Record(); rec.State != gang.Running {
				t.Errorf("%s: %s", rec.State, rec.Why)
			}
		})
	}
	t.Run("before the first step", func(t *testing.T) {
		w, g, idle := startingWorld(t, time.Minute)
		w.sampleFor(long, idle...)
		w.wantRunning(g.ID())
	})
}

func TestIdleTimeout_NewLimitWarnsFirst(t *testing.T) {
	w, g, idle := idleWorld(t, 0)
	w.sampleFor(5*time.Minute, idle...)
	w.core.cfg.Policy.Defaults.IdleTimeout = time.Minute
	w.sampleFor(10*time.Second, idle...)
	if s := w.core.View().Gang(g.ID()); s.State != gang.Running || !mentions(s.IdleWarning, "operator", "tenant") {
		t.Fatalf("%s with warning %q", s.State, s.IdleWarning)
	}
	w.sampleFor(10*time.Second, idle...)
	w.wantVerdict(g.ID(), failure.GPUsIdle, gang.PartyGang, 0)
}

func TestIdleTimeout_LimitOutlastsStartTimeoutAndCheckpoints(t *testing.T) {
	w, g, idle := startingWorld(t, time.Hour)
	w.core.cfg.Policy.Tiers = map[string]policy.Tier{g.Tier(): {IdleTimeout: time.Minute}}
	w.sampleFor(loadAllowance, idle...)
	for i := 0; i < 4 && g.State() == gang.Running; i++ {
		w.send(msg.KeeperCheckpointProgress{Keeper: g.Lanes()[0].Keeper(), Run: g.Run()})
		w.sampleFor(30*time.Second, idle...)
	}
	w.wantVerdict(g.ID(), failure.GPUsIdle, gang.PartyGang, 0)
}

func TestUtilization_IsChargedWithTheGang(t *testing.T) {
	w, g, _ := idleWorld(t, 0)
	id := g.ID()
	samples := []msg.Input{samplesOf(w.nodes[0], 100), samplesOf(w.nodes[1], 50)}
	w.send(samples[0]) // its window began before the gang did
	if s := w.core.View().Gang(id); s.Telemetry != nil || s.Utilization != (gang.Utilization{}) || w.core.View().Nodes()[0].GPUs[0].TelemetryOfGang {
		t.Fatalf("an earlier sample was attributed: %+v", s)
	}
	writes := 0
	for range saveUtilizationAfter/gang.SampleInterval - 1 {
		w.now = w.now.Add(gang.SampleInterval)
		out := w.core.Step(w.now, samples...)
		writes += len(out.Batches) + len(out.Actions)
	}
	if s := w.core.View().Gang(id); writes > 0 || *s.Telemetry.Percent != 75 || *s.Telemetry.Watts != 1600 || len(w.core.View().Gauges().Gangs) != 1 {
		t.Fatalf("%d effects, telemetry %+v", writes, s.Telemetry)
	}
	w.sampleFor(gang.SampleInterval, samples...)
	w.failOver()
	w.send(msg.CancelRequest{ID: id, Reply: 900})
	w.await(id, gang.Cancelled)
	w.until(2, "the charge", func() bool { return !w.core.lanes.Uncharged(id) })
	measured := 16 * saveUtilizationAfter.Milliseconds()
	want := gang.Utilization{MeasuredMillis: measured, BusyMillis: measured * 3 / 4}
	report, err := w.core.View().Usage().Report(ganginfo.UsageQuery{})
	if got := w.core.View().Gang(id).Utilization; err != nil || got != want || report.Rows[0].Utilization != want {
		t.Errorf("the gang has %+v, and usage %+v (%v); want %+v", got, report.Rows, err, want)
	}
}

func TestTelemetry_Expires(t *testing.T) {
	w, g, idle := idleWorld(t, 0)
	w.sampleFor(time.Minute, idle...)
	if v := w.core.View(); v.Nodes()[0].Telemetry.GPUs != 8 || len(v.Gauges().NodeTelemetry) != 2 || len(v.Gauges().Gangs) != 0 {
		t.Fatalf("node %+v, gauges %+v", v.Nodes()[0].Telemetry, v.Gauges())
	}
	w.sampleFor(40 * time.Second)
	if v := w.core.View(); v.Nodes()[0].Telemetry != nil || v.Gang(g.ID()).Telemetry != nil || v.Gang(g.ID()).IdleMillis != 0 {
		t.Errorf("stale samples are shown: %+v", v.Gang(g.ID()))
	}
}
