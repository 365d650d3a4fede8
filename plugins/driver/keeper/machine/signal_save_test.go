package machine

import (
	"context"
	"io/fs"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/driver/keeper/machine/savesignal"
	"github.com/gangd/gangd/plugins/driver/process"
)

func TestSignalSave_ClassifiesExits(t *testing.T) {
	order := func(step uint32, hold, collect bool) Event {
		return orderOf(5, &linkpb.Save{Gang: "sea-1", Attempt: 1, AtStep: step, Hold: hold, Barrier: true, Collect: collect})
	}
	periodic := order(1, false, false)
	stop := order(1, true, false)
	collect := order(1, false, true)
	once := []Event{periodic, collect, shardUploaded(0, 1), shardUploaded(1, 1)}
	twice := slices.Concat(once, []Event{order(2, false, false), order(2, false, true), shardUploaded(0, 2), shardUploaded(1, 2)})
	exits := func(code int) []Event {
		return []Event{Exited{Local: 0, Exit: process.Exit{Code: code}}, Exited{Local: 1}}
	}
	unhandled := SaveObserved{Attempt: sea1, Step: 1, Request: Request{Unhandled: "no handler"}}
	unreadable := Uploaded{Attempt: sea1, Step: 1, Err: fs.ErrPermission, Unsignalled: true}
	passive := orderOf(5, &linkpb.Save{Gang: "sea-1", Attempt: 1, AtStep: 1, Barrier: true, Passive: true})
	abandoned := Uploaded{Attempt: sea1, Step: 1, Err: context.Canceled}
	failover := []Event{
		orderOf(6, &linkpb.Save{Gang: "sea-1", Attempt: 1, AtStep: 1, Barrier: true}),
		SaveObserved{Attempt: sea1, Step: 1}, abandoned, abandoned,
		orderOf(6, &linkpb.Save{Gang: "sea-1", Attempt: 1, AtStep: 1, Barrier: true, Collect: true}),
		Uploaded{Attempt: sea1, Step: 1, Round: 1, Shard: &linkpb.Shard{}},
		Uploaded{Attempt: sea1, Step: 1, Round: 1, Local: 1, Shard: &linkpb.Shard{}},
	}
	cancel := orderOf(5, &linkpb.Cancel{Gang: "sea-1", Attempt: 1})
	for name, c := range map[string]struct {
		before, events []Event
		want           string
	}{
		"saves and exits 0":                                   {[]Event{periodic}, append(exits(0), once[1:]...), "Interrupted Release Saved/1"},
		"exits soon after the upload":                         {once, exits(0), "Interrupted"},
		"finishes later":                                      {once, append([]Event{savesignal.MinExitWindow}, exits(0)...), "store"},
		"finishes after surviving an earlier signal":          {twice, exits(0), "store"},
		"was never signalled":                                 {[]Event{periodic, unhandled, unhandled}, append(exits(0), abandoned, abandoned), "give-up-all store"},
		"checkpoint directory is unreadable":                  {[]Event{periodic, unreadable, unreadable}, exits(0), "store"},
		"a passive save does not count as surviving a signal": {[]Event{passive, collect, shardUploaded(0, 1), shardUploaded(1, 1), savesignal.MinExitWindow, order(2, false, false)}, exits(0), "Interrupted"},
		"the signal kills its child":                          {[]Event{periodic}, exits(138), "Interrupted"},
		"fails during a save":                                 {[]Event{periodic}, exits(1), "Error/exit end/0s"},
		"exits on the stop signal":                            {twice, append([]Event{order(3, true, false)}, exits(143)...), "Collect Interrupted"},
		"crashes on the stop signal":                          {[]Event{stop}, exits(1), "Interrupted"},
		"repeated orders":                                     {nil, []Event{periodic, periodic, collect, collect, shardUploaded(0, 1), shardUploaded(1, 1), collect}, "Collect Release Saved/1 Saved/1"},
		"failover before the upload":                          {[]Event{periodic}, failover, "give-up Collect Release Saved/1"},
		"failover during the upload":                          {[]Event{periodic, collect}, failover, "give-up Collect Release Saved/1"},
		"a repeated cancel starts no second grace period":     {nil, []Event{cancel, cancel}, "end/5s"},
		"yield waits beyond the grace period":                 {nil, []Event{yield, 6 * time.Second, RunKilled{Attempt: sea1}}, "sweep Ended/YIELDED/true"},
	} {
		m := newTestMachine(taskconfig.ProtocolNone)
		applyEvents(t, m, append([]Event{admit, Prepared{}, runOrder, dispatchedOK}, c.before...))
		if got := applyEvents(t, m, c.events); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestCancel_LostAfterBoundsTheGraceOfAWriter(t *testing.T) {
	cancel := orderOf(5, &linkpb.Cancel{Gang: "sea-1", Attempt: 1})
	for writesVolume, want := range map[bool]string{false: "end/5s", true: "end/5s end/0s"} {
		m := newTestMachine(taskconfig.ProtocolNone)
		m.status.writesVolume = writesVolume
		applyEvents(t, m, []Event{admit, Prepared{}, runOrder, dispatchedOK})
		if got := applyEvents(t, m, []Event{14 * time.Second, cancel, time.Second, time.Second}); got != want {
			t.Errorf("writable volume %t: got %q, want %q", writesVolume, got, want)
		}
	}
}
