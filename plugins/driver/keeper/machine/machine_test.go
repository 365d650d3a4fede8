package machine

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
)

var (
	t0            = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	sea1          = runner.Attempt{Gang: "sea-1", Number: 1}
	exitBySIGKILL = process.Exit{Code: 137, Signal: syscall.SIGKILL}
)

// orderOf wraps an order in the event of its arrival from the leader whose fence has the given index.
func orderOf(index uint64, o any) Ordered {
	k := &linkpb.KeeperOrder{Fence: &linkpb.Fence{Epoch: 1, Index: index}}
	switch o := o.(type) {
	case *linkpb.Admitted:
		k.Order = &linkpb.KeeperOrder_Admitted{Admitted: o}
	case *linkpb.Refused:
		k.Order = &linkpb.KeeperOrder_NotAdmitted{NotAdmitted: o}
	case *linkpb.Lease:
		k.Order = &linkpb.KeeperOrder_Lease{Lease: o}
	case *linkpb.Run:
		k.Order = &linkpb.KeeperOrder_Run{Run: o}
	case *linkpb.Cancel:
		k.Order = &linkpb.KeeperOrder_Cancel{Cancel: o}
	case *linkpb.Close:
		k.Order = &linkpb.KeeperOrder_Close{Close: o}
	case *linkpb.Save:
		k.Order = &linkpb.KeeperOrder_Save{Save: o}
	case *linkpb.Commit:
		k.Order = &linkpb.KeeperOrder_Commit{Commit: o}
	case *linkpb.Yield:
		k.Order = &linkpb.KeeperOrder_Yield{Yield: o}
	case *linkpb.RunRef:
		k.Order = &linkpb.KeeperOrder_Complete{Complete: o}
	case *linkpb.Leader:
		k.Order = &linkpb.KeeperOrder_Leader{Leader: o}
	}
	return Ordered{k}
}

func runOf(gang string, attempt uint32) *linkpb.Run {
	return &linkpb.Run{Gang: gang, Attempt: attempt, FirstRank: 2, World: 4, Member: 1,
		MasterAddress: "10.0.0.1", MasterPort: 29500, Peers: []string{"a", "a", "b", "b"}}
}

var (
	admit        = orderOf(5, &linkpb.Admitted{LeaseMillis: 15000, OpenedFor: runOf("sea-1", 1)})
	readyA       = RankMessage{0, runner.Ready{ModelDigest: "d"}}
	readyB       = RankMessage{1, runner.Ready{ModelDigest: "d"}}
	runOrder     = orderOf(5, runOf("sea-1", 1))
	dispatchedOK = Dispatched{Attempt: sea1}
	resultA      = RankMessage{0, runner.Result{Attempt: sea1, Path: "x.mp4"}}
	resultB      = RankMessage{1, runner.Result{Attempt: sea1}}
	resultStored = Stored{Attempt: sea1, Artifact: &linkpb.Artifact{Key: "k"}}
)

var (
	yield    = orderOf(5, &linkpb.Yield{Gang: "sea-1", Attempt: 1, Reason: "it makes room"})
	stoppedA = RankMessage{0, runner.Failure{Attempt: sea1, Error: runner.Error{Class: runner.ClassCancelled}}}
	stoppedB = RankMessage{1, runner.Failure{Attempt: sea1, Error: runner.Error{Class: runner.ClassCancelled}}}
)

func saveAt(step uint32, hold bool) Event {
	return orderOf(5, &linkpb.Save{Gang: "sea-1", Attempt: 1, AtStep: step, Hold: hold})
}

func shardWritten(local, step int) Event {
	return RankMessage{local, runner.Checkpoint{Attempt: sea1, I: step, Path: "x"}}
}

func shardUploaded(local, step int) Event {
	return Uploaded{Attempt: sea1, Step: step, Local: local, Shard: &linkpb.Shard{}}
}

// describe returns a short token for an action. The tests' expected strings are sequences of these tokens. The less
// obvious ones are "end/GRACE" for Terminate, "ask/STEP/HOLD" for RequestCheckpoint, "dismiss" for CancelRun, "sweep"
// for KillRun, and "give-up" for CancelUploads ("give-up-all" if it cancels commits too). Reports start with a
// capital letter.
func describe(a Action) string {
	switch a := a.(type) {
	case Prepare:
		return "prepare"
	case Dispatch:
		return "dispatch"
	case Store:
		return "store"
	case Terminate:
		return fmt.Sprintf("end/%v", a.Grace)
	case Finish:
		return fmt.Sprintf("finish/%d", a.Exit.Code)
	case EmitTaskEvent, Clear, LogExit:
		return ""
	case RequestCheckpoint:
		return fmt.Sprintf("ask/%d/%v", a.Order.AtStep, a.Order.Hold)
	case Upload:
		return fmt.Sprintf("upload/%d", a.Local)
	case Commit:
		return "commit"
	case CancelUploads:
		if a.Commits {
			return "give-up-all"
		}
		return "give-up"
	case CancelRun:
		return "dismiss"
	case KillRun:
		return "sweep"
	case Report:
		switch r := a.Report.(type) {
		case *linkpb.KeeperReport_Ready:
			return "Ready"
		case *linkpb.KeeperReport_Accepted:
			return "Accepted"
		case *linkpb.KeeperReport_Stage:
			return fmt.Sprintf("Stage/%d", r.Stage.Rank)
		case *linkpb.KeeperReport_Step:
			return fmt.Sprintf("Step/%d", r.Step.Rank)
		case *linkpb.KeeperReport_Result:
			return "Result"
		case *linkpb.KeeperReport_Error:
			return "Error/" + r.Error.Class
		case *linkpb.KeeperReport_RankExit:
			return "RankExit"
		case *linkpb.KeeperReport_Ended:
			return fmt.Sprintf("Ended/%s/%v", strings.TrimPrefix(r.Ended.Outcome.String(), "OUTCOME_"), r.Ended.ProcessesGone)
		case *linkpb.KeeperReport_Closed:
			return fmt.Sprintf("Closed/nomad=%v/failed=%v", r.Closed.StoppedByNomad, r.Closed.RunnerFailed)
		case *linkpb.KeeperReport_Paused:
			return "Paused"
		case *linkpb.KeeperReport_RanksDone:
			return "RanksDone"
		case *linkpb.KeeperReport_Interrupted:
			return "Interrupted"
		case *linkpb.KeeperReport_Refused:
			return "Refused"
		case *linkpb.KeeperReport_Saved:
			return fmt.Sprintf("Saved/%d", r.Saved.Step)
		case *linkpb.KeeperReport_Missed:
			return fmt.Sprintf("Missed/%d", r.Missed.Done)
		case *linkpb.KeeperReport_Committed:
			return fmt.Sprintf("Committed/%d/%v", r.Committed.Step, r.Committed.Error == "")
		}
	}
	return strings.TrimPrefix(fmt.Sprintf("%T", a), "machine.")
}

func lostPeer(local int) Event {
	return RankMessage{local, runner.Failure{Attempt: sea1, Error: runner.Error{Class: runner.ClassPeerLost, Retryable: true}}}
}

// applyEvents applies the events, starting at t0, and returns the tokens of the resulting actions (see describe). A
// time.Duration among the events advances the clock, and is applied as a Tick.
func applyEvents(t *testing.T, m *Machine, events []Event) string {
	t.Helper()
	now := t0
	var all []string
	for _, e := range events {
		if wait, ok := e.(time.Duration); ok {
			now = now.Add(wait)
			e = Tick{}
		}
		for _, a := range m.Apply(now, e) {
			if token := describe(a); token != "" {
				all = append(all, token)
			}
		}
	}
	return strings.Join(all, " ")
}

func newTestMachine(protocol string) *Machine {
	return New(lane.Config{
		Lane: "l1", GPUs: []lane.GPU{{Index: 0, UUID: "a"}, {Index: 1, UUID: "b"}}, Processes: taskconfig.PerGPU,
		Protocol: protocol, KillGrace: 5 * time.Second, ReadyTimeout: time.Minute,
	}, t0)
}

func TestMachine_LaneLifecycle(t *testing.T) {
	running := []Event{admit, Prepared{}, readyA, readyB, runOrder, dispatchedOK}
	const started = "prepare Ready dispatch Accepted"
	after := func(first []Event, more ...Event) []Event { return append(append([]Event{}, first...), more...) }
	for name, c := range map[string]struct {
		protocol string
		events   []Event
		want     string
	}{
		"admission times out":                         {events: []Event{29 * time.Second, 2 * time.Second, ProcessesGone{}}, want: "end/0s Closed/nomad=false/failed=false finish/1"},
		"refused":                                     {events: []Event{orderOf(5, &linkpb.Refused{Reason: "stray"}), ProcessesGone{}}, want: "end/0s Closed/nomad=false/failed=false finish/1"},
		"a lease is not an admission":                 {events: []Event{orderOf(5, &linkpb.Lease{LeaseMillis: 15000})}, want: ""},
		"admitted twice":                              {events: []Event{admit, admit}, want: "prepare"},
		"GPUs in use":                                 {events: []Event{admit, Prepared{errors.New("process 7 uses GPU 0")}, ProcessesGone{}}, want: "prepare end/0s Closed/nomad=false/failed=true finish/1"},
		"no program":                                  {events: []Event{admit, Prepared{fmt.Errorf("start rank 0: %w: %w", ErrNotStarted, fs.ErrNotExist)}, ProcessesGone{}}, want: "prepare end/0s Closed/nomad=false/failed=true finish/127"},
		"program is not executable":                   {events: []Event{admit, Prepared{fmt.Errorf("start rank 0: %w: %w", ErrNotStarted, fs.ErrPermission)}, ProcessesGone{}}, want: "prepare end/0s Closed/nomad=false/failed=true finish/126"},
		"order before ready":                          {events: []Event{admit, Prepared{}, readyA, runOrder}, want: "prepare Refused"},
		"weights differ":                              {events: []Event{admit, readyA, RankMessage{1, runner.Ready{ModelDigest: "e"}}}, want: "prepare end/0s"},
		"never ready":                                 {events: []Event{admit, readyA, 14 * time.Second, orderOf(5, &linkpb.Lease{LeaseMillis: 60000}), 50 * time.Second, ProcessesGone{}}, want: "prepare end/0s Closed/nomad=false/failed=true finish/1"},
		"exits before ready":                          {events: []Event{admit, Exited{Local: 1, Exit: process.Exit{Code: 3}}, ProcessesGone{}}, want: "prepare end/0s Closed/nomad=false/failed=true finish/3"},
		"load fails":                                  {events: []Event{admit, RankMessage{1, runner.Failure{Error: runner.Error{Class: "load"}}}, ProcessesGone{}}, want: "prepare end/0s Closed/nomad=false/failed=true finish/1"},
		"missing model":                               {events: []Event{admit, RankMessage{1, runner.Failure{Error: runner.Error{Class: runner.ClassBadModel}}}, ProcessesGone{}}, want: "prepare end/0s Closed/nomad=false/failed=true finish/127"},
		"exits while idle":                            {events: []Event{admit, readyA, readyB, Exited{Local: 0}, ProcessesGone{}}, want: "prepare Ready end/0s Closed/nomad=false/failed=true finish/1"},
		"two runs":                                    {events: after(running, resultA, resultB, resultStored, orderOf(5, runOf("sea-2", 1)), Dispatched{Attempt: runner.Attempt{Gang: "sea-2", Number: 1}}), want: started + " store Result Ended/SUCCEEDED/false dispatch Accepted"},
		"memory grows":                                {events: after(running, resultA, resultB, Stored{Attempt: sea1, HeldBytes: 1 << 30}, orderOf(5, runOf("sea-2", 1)), Dispatched{Attempt: runner.Attempt{Gang: "sea-2", Number: 1}}, RankMessage{0, runner.Result{Attempt: runner.Attempt{Gang: "sea-2", Number: 1}}}, RankMessage{1, runner.Result{Attempt: runner.Attempt{Gang: "sea-2", Number: 1}}}, Stored{Attempt: runner.Attempt{Gang: "sea-2", Number: 1}, HeldBytes: 1<<30 + 600<<20}), want: started + " store Result Ended/SUCCEEDED/false dispatch Accepted store Result Ended/SUCCEEDED/false end/0s"},
		"progress":                                    {events: after(running, RankMessage{1, runner.Stage{Attempt: sea1, Stage: "denoise"}}, RankMessage{1, runner.Step{Attempt: sea1, I: 1, N: 2}}), want: started + " Stage/3 Step/3"},
		"messages of other attempts are ignored":      {events: after(running, RankMessage{1, runner.Step{Attempt: runner.Attempt{Gang: "sea-1", Number: 9}, I: 1, N: 2}}, RankMessage{0, runner.Result{Attempt: runner.Attempt{Gang: "sea-0", Number: 1}}}), want: started},
		"store fails":                                 {events: after(running, resultA, resultB, Stored{Attempt: sea1, Err: errors.New("full")}), want: started + " store Ended/STORE_FAILED/false"},
		"rank exits after its result":                 {events: after(running, resultA, resultB, Exited{Local: 0}, resultStored, ProcessesGone{}), want: started + " store Result Ended/SUCCEEDED/false end/0s Closed/nomad=false/failed=true finish/1"},
		"runner error":                                {events: after(running, RankMessage{1, runner.Failure{Attempt: sea1, Error: runner.Error{Class: "oom"}}}, Exited{Local: 0, Exit: exitBySIGKILL}, ProcessesGone{}), want: started + " Error/oom end/0s Ended/ERROR/true Closed/nomad=false/failed=false finish/1"},
		"a peer on another node is lost":              {events: after(running, lostPeer(0), lostPeer(1), blameTimeout), want: started + " Error/peer_lost dismiss Ended/YIELDED/false"},
		"a yield preempts the peer_lost error":        {events: after(running, lostPeer(0), lostPeer(1), blameTimeout/2, yield), want: started + " dismiss Ended/YIELDED/false"},
		"exit after a lost peer":                      {events: after(running, lostPeer(0), lostPeer(1), Exited{Local: 0}, blameTimeout, ProcessesGone{}), want: started + " Error/peer_lost dismiss Ended/YIELDED/false end/0s Closed/nomad=false/failed=true finish/1"},
		"exit during a yield":                         {events: after(running, yield, lostPeer(0), Exited{Local: 0}, stoppedB, ProcessesGone{}), want: started + " dismiss Ended/YIELDED/false end/0s Closed/nomad=false/failed=true finish/1"},
		"yield after a rank exited":                   {events: after(running, resultA, Exited{Local: 0}, yield, stoppedB, ProcessesGone{}), want: started + " dismiss Ended/YIELDED/false end/0s Closed/nomad=false/failed=true finish/1"},
		"another rank's error overrides peer_lost":    {events: after(running, lostPeer(0), RankMessage{1, runner.Failure{Attempt: sea1, Error: runner.Error{Class: "oom"}}}), want: started + " Error/oom end/0s"},
		"another rank's death overrides peer_lost":    {events: after(running, lostPeer(0), Exited{Local: 1, Exit: exitBySIGKILL}), want: started + " RankExit end/0s"},
		"peer_lost is reported without a local cause": {events: after(running, lostPeer(0), blameTimeout/2, blameTimeout/2, stoppedB), want: started + " Error/peer_lost dismiss Ended/YIELDED/false"},
		"yield":                                   {events: after(running, yield, stoppedA, stoppedB, orderOf(5, runOf("sea-2", 1))), want: started + " dismiss Ended/YIELDED/false dispatch"},
		"yield for another gang":                  {events: after(running, orderOf(5, &linkpb.Yield{Gang: "sea-0", Attempt: 1})), want: started + " Refused"},
		"yield during the dispatch":               {events: []Event{admit, readyA, readyB, runOrder, yield, dispatchedOK, stoppedA, stoppedB}, want: started + " dismiss Ended/YIELDED/false"},
		"yield after all results":                 {events: after(running, resultA, resultB, yield, resultStored), want: started + " store Result Ended/SUCCEEDED/false"},
		"yield after one rank's result":           {events: after(running, resultA, yield, stoppedB), want: started + " dismiss Ended/YIELDED/false"},
		"a rank does not yield":                   {events: after(running, yield, stoppedA, 3*time.Second, ProcessesGone{}), want: started + " dismiss end/0s Ended/CANCELLED/true Closed/nomad=false/failed=false finish/1"},
		"a rank dies as it yields":                {events: after(running, yield, Exited{Local: 0, Exit: exitBySIGKILL}), want: started + " dismiss RankExit end/0s"},
		"yield without protocol":                  {protocol: taskconfig.ProtocolNone, events: []Event{admit, Prepared{}, runOrder, dispatchedOK, yield, Exited{Local: 0, Exit: exitBySIGKILL, Attempt: sea1}, RunKilled{Attempt: sea1}, orderOf(5, runOf("sea-2", 1)), Exited{Local: 1, Exit: exitBySIGKILL, Attempt: sea1}, Dispatched{Attempt: runner.Attempt{Gang: "sea-2", Number: 1}}}, want: "prepare Ready dispatch Accepted sweep Ended/YIELDED/true dispatch Accepted"},
		"save":                                    {events: after(running, saveAt(7, false), shardWritten(0, 7), shardWritten(1, 7), shardUploaded(0, 7), shardUploaded(1, 7), orderOf(5, &linkpb.Commit{Gang: "sea-1", Attempt: 1, Step: 7}), Committed{Attempt: sea1, Step: 7}), want: started + " ask/7/false upload/0 upload/1 Saved/7 commit Committed/7/true"},
		"save too late":                           {events: after(running, saveAt(7, false), RankMessage{1, runner.Checkpoint{Attempt: sea1, I: 8}}), want: started + " ask/7/false Missed/8"},
		"save fails":                              {events: after(running, saveAt(7, false), shardWritten(0, 7), shardWritten(1, 7), shardUploaded(0, 7), Uploaded{Attempt: sea1, Step: 7, Local: 1, Err: errors.New("full")}), want: started + " ask/7/false upload/0 upload/1 Committed/7/false"},
		"the result waits for a shard upload":     {events: after(running, shardWritten(0, 7), resultA, resultB, shardUploaded(0, 7), resultStored), want: started + " upload/0 give-up store Result Ended/SUCCEEDED/false"},
		"a yield waits for a shard upload":        {events: after(running, shardWritten(0, 7), yield, stoppedA, stoppedB, shardWritten(1, 7), shardUploaded(0, 7)), want: started + " upload/0 dismiss give-up Ended/YIELDED/false"},
		"save order while the lane closes":        {events: after(running, Exited{Local: 1, Exit: exitBySIGKILL}, saveAt(7, false)), want: started + " RankExit end/0s"},
		"a commit takes too long":                 {events: after(running, orderOf(5, &linkpb.Commit{Gang: "sea-1", Attempt: 1, Step: 7}), yield, stoppedA, stoppedB, 3*time.Second, Committed{Attempt: sea1, Step: 7, Err: errors.New("given up")}), want: started + " commit dismiss give-up give-up-all Committed/7/false Ended/YIELDED/false"},
		"a yield awaits a commit":                 {events: after(running, orderOf(5, &linkpb.Commit{Gang: "sea-1", Attempt: 1, Step: 7}), yield, stoppedA, stoppedB, Committed{Attempt: sea1, Step: 7}), want: started + " commit dismiss give-up Committed/7/true Ended/YIELDED/false"},
		"a new leader term releases a hold":       {events: after(running, saveAt(7, true), admit, orderOf(6, &linkpb.Admitted{})), want: started + " ask/7/true ask/7/false"},
		"rank lost":                               {events: after(running, Exited{Local: 1, Exit: exitBySIGKILL}, Exited{Local: 0, Exit: exitBySIGKILL}, ProcessesGone{}), want: started + " RankExit end/0s Ended/RANK_LOST/true Closed/nomad=false/failed=false finish/137"},
		"rank violates the protocol":              {events: after(running, ConnectionFailed{Local: 1, Err: errors.New("gibberish")}, ProcessesGone{}), want: started + " RankExit end/0s Ended/RANK_LOST/true Closed/nomad=false/failed=false finish/1"},
		"dispatch fails":                          {events: []Event{admit, readyA, readyB, runOrder, Dispatched{Attempt: sea1, Err: errors.New("closed")}, ProcessesGone{}}, want: "prepare Ready dispatch Error/dispatch end/0s Ended/ERROR/true Closed/nomad=false/failed=false finish/1"},
		"results arrive before the dispatch ends": {events: []Event{admit, readyA, readyB, runOrder, resultA, resultB, dispatchedOK}, want: started + " store"},
		"cancel": {events: after(running, orderOf(5, &linkpb.Cancel{Gang: "sea-1", Attempt: 1}), Exited{Local: 0, Exit: exitBySIGKILL}, ProcessesGone{}), want: started + " end/0s Ended/CANCELLED/true Closed/nomad=false/failed=false finish/0"},
		"cancel while the result is being stored": {events: after(running, resultA, resultB, orderOf(5, &linkpb.Cancel{Gang: "sea-1", Attempt: 1}), resultStored, ProcessesGone{}), want: started + " store end/0s Ended/CANCELLED/true Closed/nomad=false/failed=false finish/0"},
		"cancel for another attempt":              {events: after(running, orderOf(5, &linkpb.Cancel{Gang: "sea-1", Attempt: 2})), want: started + " Refused"},
		"cancel before any run":                   {events: []Event{admit, orderOf(5, &linkpb.Cancel{Gang: "sea-1", Attempt: 1}), ProcessesGone{}}, want: "prepare end/0s Ended/CANCELLED/true Closed/nomad=false/failed=false finish/0"},
		"cancel after the run":                    {events: after(running, resultA, resultB, resultStored, orderOf(5, &linkpb.Cancel{Gang: "sea-1", Attempt: 1})), want: started + " store Result Ended/SUCCEEDED/false Refused"},
		"deposed leader":                          {events: []Event{admit, Prepared{}, readyA, readyB, orderOf(4, runOf("sea-1", 1)), orderOf(4, &linkpb.Close{}), orderOf(4, &linkpb.Refused{})}, want: "prepare Ready Refused Refused Refused"},
		"repeated run order":                      {events: after(running, orderOf(6, runOf("sea-1", 1)), resultA, resultB, resultStored, orderOf(7, runOf("sea-1", 1))), want: started + " Accepted store Result Ended/SUCCEEDED/false Accepted Result Ended/SUCCEEDED/false"},
		"run while busy":                          {events: after(running, orderOf(5, runOf("sea-2", 1))), want: started + " Refused"},
		"close while busy":                        {events: after(running, orderOf(5, &linkpb.Close{})), want: started + " Refused"},
		"killed before the cancel":                {events: after(running, orderOf(5, &linkpb.Cancel{Gang: "sea-1", Attempt: 1}), Exited{Local: 0, Exit: exitBySIGKILL, BeforeStop: true}, Exited{Local: 1, Exit: exitBySIGKILL}, ProcessesGone{}), want: started + " end/0s RankExit Ended/CANCELLED/true Closed/nomad=false/failed=false finish/0"},
		"close":                                   {events: []Event{admit, readyA, readyB, orderOf(5, &linkpb.Close{}), Exited{Local: 0}, ProcessesGone{}}, want: "prepare Ready end/5s Closed/nomad=false/failed=false finish/0"},
		"stopped by Nomad":                        {events: after(running, Stopped{ByNomad: true, Grace: time.Second}, Exited{Local: 0}, Stopped{ByNomad: true}, ProcessesGone{}), want: started + " end/1s end/0s Ended/TASK_STOPPED/true Closed/nomad=true/failed=false finish/0"},
		"stopped before admission":                {events: []Event{Stopped{ByNomad: true}, admit, ProcessesGone{}}, want: "end/0s Closed/nomad=true/failed=false finish/0"},
		"no protocol":                             {protocol: taskconfig.ProtocolNone, events: []Event{admit, Prepared{}, runOrder, Exited{Local: 0}, dispatchedOK, Exited{Local: 1}, resultStored}, want: "prepare Ready dispatch Accepted store Result Ended/SUCCEEDED/true"},
		"no protocol, bad exit":                   {protocol: taskconfig.ProtocolNone, events: []Event{admit, Prepared{}, runOrder, dispatchedOK, Exited{Local: 0, Exit: process.Exit{Code: 2}}, ProcessesGone{}}, want: "prepare Ready dispatch Accepted Error/exit end/0s Ended/ERROR/true Closed/nomad=false/failed=false finish/1"},
		"no protocol, killed":                     {protocol: taskconfig.ProtocolNone, events: []Event{admit, Prepared{}, runOrder, dispatchedOK, Exited{Local: 0, Exit: exitBySIGKILL}, ProcessesGone{}}, want: "prepare Ready dispatch Accepted RankExit end/0s Ended/RANK_LOST/true Closed/nomad=false/failed=false finish/137"},
	} {
		t.Run(name, func(t *testing.T) {
			if got := applyEvents(t, newTestMachine(c.protocol), c.events); got != c.want {
				t.Errorf("got  %s\nwant %s", got, c.want)
			}
		})
	}
}

// A rank that sends messages or writes shards endlessly is treated as lost, so that the buffers stay bounded.
func TestMachine_LosesARankThatFloods(t *testing.T) {
	step := func(i int) Event { return RankMessage{1, runner.Step{Attempt: sea1, I: i + 1, N: 1 << 20}} }
	for name, c := range map[string]struct {
		before    []Event
		nextEvent func(i int) Event
		limit     int
	}{
		"messages during the dispatch": {[]Event{admit, readyA, readyB, runOrder}, step, 2 * maxEarlyMessages},
		"shards":                       {[]Event{admit, readyA, readyB, runOrder, dispatchedOK}, func(i int) Event { return shardWritten(1, i+1) }, 2 * maxUploads},
	} {
		t.Run(name, func(t *testing.T) {
			m := newTestMachine("")
			for _, e := range c.before {
				m.Apply(t0, e)
			}
			for i := range c.limit {
				m.Apply(t0, c.nextEvent(i))
			}
			if m.closer.details != nil {
				t.Fatalf("the lane closed before the limit was exceeded: %s", m.closer.details.reason)
			}
			m.Apply(t0, c.nextEvent(c.limit))
			if m.closer.details == nil || m.closer.details.outcome != linkpb.Outcome_OUTCOME_RANK_LOST {
				t.Errorf("close details beyond the limit = %+v, want RANK_LOST", m.closer.details)
			}
		})
	}
}

func TestMachine_RefusesInvalidOrders(t *testing.T) {
	for name, corrupt := range map[string]func(*linkpb.Run){
		"no gang":         func(r *linkpb.Run) { r.Gang = "" },
		"no attempt":      func(r *linkpb.Run) { r.Attempt = 0 },
		"ranks too high":  func(r *linkpb.Run) { r.FirstRank = 3 },
		"peers missing":   func(r *linkpb.Run) { r.Peers = r.Peers[:3] },
		"no master known": func(r *linkpb.Run) { r.MasterPort = 0 },
	} {
		r := runOf("sea-1", 1)
		corrupt(r)
		got := applyEvents(t, newTestMachine(""), []Event{admit, readyA, readyB, orderOf(5, r), runOrder})
		if want := "prepare Ready Refused dispatch"; got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
}

// A later leader receives the newest term exactly as it was sent to the keeper, including its proof.
func TestHello_ProvesTheNewestTerm(t *testing.T) {
	m := newTestMachine("")
	newest := gang.SealKey("secret").Seal(gang.Fence{Epoch: 1, Index: 7})
	lead := orderOf(7, &linkpb.Admitted{})
	lead.Order.Fence = link.FenceOf(newest)
	applyEvents(t, m, []Event{admit, lead, orderOf(6, &linkpb.Close{})})
	if got := link.TermOf(m.Hello().Fence); got != newest {
		t.Errorf("the hello has term %+v, want %+v", got, newest)
	}
}

func TestReplay_AfterAReconnect(t *testing.T) {
	describeReplay := func(m *Machine) string {
		var all []string
		for _, r := range m.Replay() {
			all = append(all, describe(Report{r}))
		}
		return strings.Join(all, " ")
	}
	m := newTestMachine("")
	for _, c := range []struct {
		events []Event
		want   string
		state  linkpb.LaneState
		gang   string
	}{
		{[]Event{admit}, "", linkpb.LaneState_LANE_STATE_LOADING, ""},
		{[]Event{readyA, readyB}, "Ready", linkpb.LaneState_LANE_STATE_IDLE, ""},
		{[]Event{runOrder, dispatchedOK}, "Accepted", linkpb.LaneState_LANE_STATE_BUSY, "sea-1"},
		{[]Event{RankMessage{1, runner.Stage{Attempt: sea1, Stage: "load"}}, RankMessage{0, runner.Stage{Attempt: sea1, Stage: "denoise"}}}, "Accepted Stage/2", linkpb.LaneState_LANE_STATE_BUSY, "sea-1"},
		{[]Event{resultA, resultB, resultStored}, "Ready Accepted Result Ended/SUCCEEDED/false", linkpb.LaneState_LANE_STATE_IDLE, "sea-1"},
		{[]Event{orderOf(5, runOf("sea-2", 3))}, "", linkpb.LaneState_LANE_STATE_BUSY, "sea-2"},
		{[]Event{Dispatched{Attempt: runner.Attempt{Gang: "sea-2", Number: 3}}, Exited{Local: 0, Exit: exitBySIGKILL}, ProcessesGone{}},
			"Accepted RankExit Ended/RANK_LOST/true Closed/nomad=false/failed=false", linkpb.LaneState_LANE_STATE_CLOSING, ""},
	} {
		applyEvents(t, m, c.events)
		hello := m.Hello()
		if got := describeReplay(m); got != c.want || hello.State != c.state || hello.Gang != c.gang {
			t.Errorf("after %v: replay %q, state %v, gang %q; want %q, %v, %q", c.events, got, hello.State, hello.Gang, c.want, c.state, c.gang)
		}
	}
}

// Member 0 writes the manifest, so it need not report its shards to the leader.
func TestCommit_MemberZeroAddsItsOwnShards(t *testing.T) {
	order := runOf("sea-1", 1)
	order.Member = 0
	order.FirstRank = 0
	manifest := gang.Encode(checkpoint.Manifest{Gang: "sea-1", Saved: gang.Saved{Attempt: 1, Step: 7}})
	commit := func(step uint32) Event {
		return orderOf(5, &linkpb.Commit{Gang: "sea-1", Attempt: 1, Step: step, Manifest: manifest, AddOwn: true})
	}
	m := newTestMachine("")
	events := []Event{admit, Prepared{}, readyA, readyB, orderOf(5, order), dispatchedOK, saveAt(7, false), shardWritten(0, 7), shardWritten(1, 7)}
	for local := range 2 {
		key := fmt.Sprintf("%s%064d.state", strings.TrimSuffix(checkpoint.Point{Gang: "sea-1", Attempt: 1, Step: 7}.Key(), "manifest.json"), local)
		events = append(events, Uploaded{Attempt: sea1, Step: 7, Local: local, Shard: &linkpb.Shard{Rank: uint32(local), Key: key, Sha256: fmt.Sprintf("%064d", local)}})
	}
	var actions []Action
	for _, e := range events {
		actions = m.Apply(t0, e)
	}
	if message := actions[0].(Report).GetSaved(); message.GetStep() != 7 || len(message.GetShards()) != 0 {
		t.Errorf("Saved report = %v, want step 7 without shards", message)
	}
	if unknown := m.Apply(t0, commit(8))[0].(Report).GetCommitted(); !strings.Contains(unknown.GetError(), "shards of step 8") {
		t.Errorf("commit of an unsaved step reported %v, want an error", unknown)
	}
	written, _, err := m.Apply(t0, commit(7))[0].(Commit).Manifest()
	if err != nil || len(written.Shards) != 2 || written.Shards[1].Rank != 1 {
		t.Errorf("manifest = %+v, %v; want the shards of both ranks", written, err)
	}
}
