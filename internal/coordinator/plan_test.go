package coordinator

import (
	"bytes"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

func noTimeLimit() bool { return false }

// dryRun plans a submission, and checks that planning does not change the core.
func (w *world) dryRun(expired func() bool, specs ...gang.Spec) (p client.Plan, err error) {
	w.t.Helper()
	before := gang.Encode(w.core.engine.Snapshot())
	run, err := w.core.View().DryRun(msg.SubmitRequest{Specs: specs})
	if err == nil {
		p, err = run.Plan(expired)
	}
	if !bytes.Equal(before, gang.Encode(w.core.engine.Snapshot())) || w.core.step.Writes().Len() > 0 || w.core.engine.HasUndecidedEvents() {
		w.t.Error("planning changed the core")
	}
	return p, err
}

func hourLongSpec(name string, gpus int, after ...string) gang.Spec {
	s := simSpec(gpus, min(gpus, 8))
	s.Name = name
	s.Estimate = time.Hour
	for _, target := range after {
		s.After = append(s.After, gang.Dependency{Gang: target})
	}
	return s
}

func TestPlan_PredictsPlacementAndVictims(t *testing.T) {
	w := readyWorld(t, 30, 2, 2)
	w.submit(hourLongSpec("keep", 8))
	low := w.submit(tierSpec("background", 8, 8))
	w.now = w.now.Add(time.Second) // no longer protected
	w.send(msg.Tick{})
	urgent := tierSpec("interactive", 4, 4)
	p, err := w.dryRun(noTimeLimit, urgent)
	w.must(err)
	got := p.Gangs[0]
	if got.Code != client.WaitVictims || len(got.Victims) != 1 || got.Victims[0].ID != string(low) || got.Starts != p.At {
		t.Fatalf("%+v", p)
	}
	id := w.submit(urgent)
	w.until(2, "placed", func() bool { return w.state(id).Placed() })
	if m := w.core.gangs.Get(id).Members()[0]; m.Node != got.Members[0].Node || !slices.Equal(m.GPUs, got.Members[0].GPUs) {
		t.Errorf("planned %+v, placed %+v", got.Members, m)
	}
}

func TestPlan_FollowsTheQueueArraysAndDependencies(t *testing.T) {
	w := readyWorld(t, 31, 2, 2)
	w.submit(hourLongSpec("running", 16))
	queued := w.submit(hourLongSpec("queued", 8))
	cancelled := w.submit(hourLongSpec("cancelled", 8))
	w.send(msg.CancelRequest{ID: cancelled})
	draft := hourLongSpec("draft", 1, string(queued))
	upscale := hourLongSpec("upscale", 1, "draft[i]")
	draft.Array = "0-2%2"
	upscale.Array = "0-2"
	p, err := w.dryRun(noTimeLimit, hourLongSpec("next", 1), draft, upscale, hourLongSpec("cut", 16, "upscale"),
		hourLongSpec("never", 1, string(cancelled)), hourLongSpec("neither", 1, "never"))
	w.must(err)
	var hours []int64
	for _, g := range p.Gangs {
		hours = append(hours, max(-1, (g.Starts-p.At)/time.Hour.Milliseconds()))
	}
	if !slices.Equal(hours, []int64{1, 2, 2, 3, 3, 3, 4, 5, -1, -1}) || p.CutOff != 0 || p.Gangs[0].Position != 2 || p.Gangs[3].Name != "draft[2]" {
		t.Errorf("starts after %v hours: %+v", hours, p)
	}
}

func TestPlan_FallsBackOnReservations(t *testing.T) {
	w := readyWorld(t, 32, 2, 2)
	w.submit(hourLongSpec("running", 16))
	p, err := w.dryRun(func() bool { return true }, hourLongSpec("next", 16))
	w.must(err)
	if p.CutOff != p.At || (p.Gangs[0].Starts-p.At)/time.Minute.Milliseconds() != 60 {
		t.Errorf("%+v", p)
	}
}

func TestPlan_RefusesWhatSubmitRefuses(t *testing.T) {
	w := readyWorld(t, 33, 2, 2)
	foreign := hourLongSpec("foreign", 1, string(w.submit(hourLongSpec("running", 8))))
	foreign.Tenant = "a"
	for field, spec := range map[string]gang.Spec{"tier": tierSpec("gold", 8, 8), "gpus": hourLongSpec("wide", 64), "after": foreign} {
		_, err := w.dryRun(noTimeLimit, spec)
		if refused, ok := errors.AsType[*gang.RefusedError](err); !ok || refused.Field != field {
			t.Errorf("%s: %v", field, err)
		}
	}
}

func TestPlan_AcceptsWhatOnlyNewNodesCouldRun(t *testing.T) {
	p, err := poolWorld(t, onDemandPool()).dryRun(noTimeLimit, hourLongSpec("first", 16))
	if err != nil || p.Gangs[0].Starts != 0 || p.Gangs[0].Code == "" {
		t.Errorf("%+v, %v", p, err)
	}
}
