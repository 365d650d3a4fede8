package machine

import (
	"context"
	"slices"
	"testing"

	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/plugins/driver/lane"
)

func TestSave_CanceledByTheResultIsNotAFailure(t *testing.T) {
	m := New(lane.Config{GPUs: make([]lane.GPU, 2)}, t0)
	done := runner.Result{Attempt: sea1}
	for _, e := range []Event{admit, readyA, readyB, runOrder, dispatchedOK, saveAt(7, false), shardWritten(0, 7), shardWritten(1, 7), shardUploaded(0, 7), RankMessage{0, done}, RankMessage{1, done}} {
		m.Apply(t0, e)
	}
	actions := m.Apply(t0, Uploaded{Attempt: sea1, Step: 7, Local: 1, Err: context.Canceled})
	if len(actions) != 2 || describe(actions[1]) != "store" {
		t.Fatalf("actions = %+v, want a report and Store", actions)
	}
	if report, ok := actions[0].(Report); !ok || report.GetMissed().GetDone() != 7 {
		t.Errorf("got %+v, want a missed save", actions[0])
	}
}

func TestSave_CancelsOlderUploads(t *testing.T) {
	m := New(lane.Config{GPUs: make([]lane.GPU, 2)}, t0)
	for _, e := range []Event{admit, readyA, readyB, runOrder, dispatchedOK, RankMessage{0, runner.Checkpoint{Attempt: sea1, I: 1, Path: "a"}}} {
		m.Apply(t0, e)
	}
	actions := m.Apply(t0, RankMessage{0, runner.Checkpoint{Attempt: sea1, I: 2, Path: "b"}})
	if len(actions) != 2 || slices.Index(actions, Action(CancelUploads{})) != 0 {
		t.Errorf("actions = %+v, want CancelUploads and Upload", actions)
	}
}

func TestSave_RepeatedOrderRepeatsTheResponse(t *testing.T) {
	m := New(lane.Config{GPUs: make([]lane.GPU, 2)}, t0)
	for _, e := range []Event{admit, readyA, readyB, runOrder, dispatchedOK, saveAt(7, false), shardWritten(0, 7), shardWritten(1, 7), shardUploaded(0, 7), shardUploaded(1, 7)} {
		m.Apply(t0, e)
	}
	reportsShards := func(a Action) bool {
		report, is := a.(Report)
		return is && report.GetSaved().GetStep() == 7
	}
	if actions := m.Apply(t0, saveAt(7, false)); !slices.ContainsFunc(actions, reportsShards) {
		t.Errorf("repeated order: actions = %+v, want the shards reported again", actions)
	}
	if actions := m.Apply(t0, saveAt(8, false)); slices.ContainsFunc(actions, reportsShards) {
		t.Errorf("new order: actions = %+v, want no report", actions)
	}
}

func TestSave_RepeatedOrderRepeatsAFailure(t *testing.T) {
	m := newTestMachine("")
	applyEvents(t, m, []Event{admit, readyA, readyB, runOrder, dispatchedOK, saveAt(7, false), shardWritten(0, 7), Uploaded{Attempt: sea1, Step: 7, Err: context.DeadlineExceeded}})
	if got, want := applyEvents(t, m, []Event{saveAt(7, false)}), "ask/7/false Committed/7/false"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
