package machine

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"syscall"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/driver/lane"
)

// admitTimeout is how long a lane waits to be admitted.
const admitTimeout = 30 * time.Second

// blameTimeout delays the report of a lost peer, so that its cause arrives first, from this node or another.
// A failing rank closes its connections before it reports its error, and stopping the gang would discard that error.
const blameTimeout = time.Second

// Machine is the life of a lane: events in, actions out. It does no I/O and
// reads no clock.
type Machine struct {
	// What does not change.
	name         string
	ranks        int
	gpusPerRank  int
	resident     bool // the runner speaks the protocol and stays between runs
	resettable   bool
	killGrace    time.Duration
	stopTimeout  time.Duration // replaces the limit of a cancel unless it is 0, and extends that of other yields
	readyTimeout time.Duration
	checkpoints  taskconfig.Checkpoint
	writesVolume bool

	state      linkpb.LaneState
	term       gang.Sealed // the newest that was seen
	protocol   uint32      // the leader's
	admitBy    time.Time
	openedFor  *linkpb.Run
	admittedAt time.Time
	contact    contact
	ready      []bool
	digest     string
	run        *run // the present one
	health     health
	last       runner.Attempt // the newest that was begun
	submission string         // of last
	critical   []*linkpb.KeeperReport
	ending     *ending
	// stopRequested is true once Nomad or a signal has stopped the task.
	stopRequested bool

	stepMillis   float64 // the lane's latest step, which may be of an earlier run
	startMillis  float64 // the longest runner.Ready.StartupMillis of its ranks
	resumeShards runner.ShardSelection
	prefetching  *linkpb.Run          // the run whose checkpoint the idle lane downloads
	storeWait    *linkpb.KeeperReport // the latest

	parking parking

	now     time.Time
	actions []Action
}

// run is one run of a member in this lane.
type run struct {
	order    *linkpb.Run // its ranks are processes
	began    time.Time
	maxRun   time.Duration // from began; 0 for no limit
	accepted bool
	early    []Event // of ranks, from before it was accepted
	results  []*runner.Result
	steps    []int                // the newest that each rank has reported
	stage    *linkpb.KeeperReport // the newest of its first rank; with protocol "none", its newest activity
	warnings int
	storing  bool
	departed string // how a rank ended after its result, or after it lost a peer
	saving   *saving
	signals  signalSaves
	own      *saving // the newest whose shards gangd was not told, since this is member 0
	// moving is how many shards and manifests are on their way to the blob store. The
	// run has not ended before: gangd then removes what lies there.
	moving  int
	unsaved string // why a step was not saved last, which was told
	// saved is the report of the newest checkpoint that was committed here; held is
	// the step at which the ranks are to wait, 0 for none.
	saved   *linkpb.KeeperReport
	held    int
	leaving *leaving
	// peerLost are the ranks that lost a peer and are not to blame; if nothing
	// is heard of who is until blameBy, the first one's word stands.
	peerLost []peerLost
	blameBy  time.Time
	// exitedEarly are the ranks whose success waits for memberZeroEnded.
	exitedEarly     []int
	memberZeroEnded bool
	worker          worker
	pause           *pause // nil unless the ranks are frozen
}

// peerLost is a rank that said that a peer is gone.
type peerLost struct {
	local int
	err   runner.Error
}

func (r *run) attempt() runner.Attempt { return AttemptOf(r.order) }

// AttemptOf names the attempt that a message of the link is about.
func AttemptOf(m interface {
	GetGang() string
	GetAttempt() uint32
}) runner.Attempt {
	return runner.Attempt{Gang: m.GetGang(), Number: int(m.GetAttempt())}
}

// ending is why a lane closes.
type ending struct {
	outcome      linkpb.Outcome // of the run, where there is one
	reason       string
	byNomad      bool
	runnerFailed bool
	graceful     bool // SIGKILL is pending, and comes early if the lease expires
	exit         lane.Exit
}

// New returns the machine of a lane that is not admitted yet.
func New(c lane.Config, now time.Time) *Machine {
	return &Machine{
		name:         c.Lane,
		ranks:        c.Ranks(),
		gpusPerRank:  c.GPUsPerRank(),
		resident:     c.Protocol != taskconfig.ProtocolNone,
		resettable:   c.Resettable(),
		killGrace:    c.KillGrace,
		stopTimeout:  c.StopTimeout,
		readyTimeout: c.ReadyTimeout,
		checkpoints:  CheckpointSettings(c, nil),
		writesVolume: len(c.SharedPaths()) > 0,
		state:        linkpb.LaneState_LANE_STATE_NEW,
		admitBy:      now.Add(admitTimeout),
		ready:        make([]bool, c.Ranks()),
	}
}

// Apply takes one event at a time.
func (m *Machine) Apply(now time.Time, e Event) []Action {
	m.now, m.actions = now, nil
	m.apply(e)
	return m.actions
}

func (m *Machine) apply(e Event) {
	if m.postpone(e) || m.applyToModels(e) {
		return
	}
	switch e := e.(type) {
	case Ordered:
		m.ordered(e.Order)
	case Prepared:
		m.prepared(e.Err)
	case PinDiscarded:
		m.pinDiscarded(e.Err)
	case Said, Broke, Exited:
		m.rank(e)
	case Prefetched:
		m.prefetched(e)
	case CheckpointProgressed:
		m.checkpointProgressed()
	case Active:
		m.active(e)
	case Dispatched:
		m.dispatched(e)
	case MemberZeroEnded:
		m.memberZeroEnded(e)
	case StoreWaiting:
		m.storeWaiting(e)
	case Stored:
		m.stored(e)
	case SaveObserved:
		m.saveObserved(e)
	case Uploaded:
		m.uploaded(e)
	case Committed:
		m.committed(e)
	case Swept:
		m.swept(e)
	case Stopped:
		m.stopRequested = true
		m.close(ending{outcome: linkpb.Outcome_OUTCOME_TASK_STOPPED, byNomad: e.ByNomad, reason: e.Reason}, e.Signal, e.Grace)
	case Gone:
		m.gone(e.Unflushed)
	case LockHeld:
		m.lockHeld(e)
	case PauseFailed:
		m.pauseFailed(e.Err)
	case Tick:
		m.tick()
	}
}

func (m *Machine) do(a Action) { m.actions = append(m.actions, a) }

func (m *Machine) tell(format string, args ...any) {
	m.do(Tell{Message: Clip(fmt.Sprintf(format, args...), MaxMessageBytes)})
}

// tellIdle reports an event after which the lane runs no gang.
func (m *Machine) tellIdle(kind TellKind, format string, args ...any) {
	const suffix = "; the lane is idle"
	m.do(Tell{Clip(fmt.Sprintf(format, args...), MaxMessageBytes-len(suffix)) + suffix, kind})
}

// owner is empty if the leader does not send the tier.
func owner(run *linkpb.Run) string {
	if run.GetTier() == "" {
		return ""
	}
	return fmt.Sprintf(" for tenant %s in tier %s", run.GetTenant(), run.GetTier())
}

// report tells gangd what it must hear, and remembers it for the time after a reconnect.
func (m *Machine) report(r *linkpb.KeeperReport) {
	m.critical = append(m.critical, r)
	m.do(Report{r})
}

// Replay returns what gangd may not have heard.
func (m *Machine) Replay() []*linkpb.KeeperReport {
	out := slices.Clone(m.critical)
	if m.state == linkpb.LaneState_LANE_STATE_IDLE && !m.vacant() {
		out = slices.Insert(out, 0, m.readyReport())
	}
	out = slices.Insert(out, 0, m.parking.replay()...)
	if m.run != nil && m.run.stage != nil {
		out = append(out, m.run.stage) // by which a leader that took over can tell that a run hangs
	}
	if m.run != nil && m.run.saved != nil {
		out = append(out, m.run.saved)
	}
	if m.paused() {
		out = append(out, m.run.pause.report)
	}
	if m.storeWait != nil {
		out = append(out, m.storeWait)
	}
	if r := m.run; r != nil && m.ending == nil && !m.working() && !m.storeWait.GetStoreWait().GetResult() {
		// The upload may have waited for the leader, which must not apply max_run to that time.
		wait := &linkpb.StoreWait{Gang: r.order.GetGang(), Attempt: r.order.GetAttempt(), Result: true}
		out = append(out, &linkpb.KeeperReport{Report: &linkpb.KeeperReport_StoreWait{StoreWait: wait}})
	}
	return out
}

// State is the state of the lane.
func (m *Machine) State() linkpb.LaneState { return m.state }

func missing(ready []bool) string {
	var ranks []int
	for i, is := range ready {
		if !is {
			ranks = append(ranks, i)
		}
	}
	return fmt.Sprint(ranks)
}

func (m *Machine) prepared(err error) {
	switch {
	case m.ending != nil:
	case err != nil:
		m.reportNodeError(err)
		m.reportBadOverrides(err)
		m.fail(ending{runnerFailed: true, reason: err.Error(), exit: lane.Exit{Code: notStarted(err)}})
	case !m.resident:
		m.idle("")
		m.tellIdle(TellIdle, "Lane ready: its GPUs are free")
	}
}

// notStarted is what a shell would exit with where the runner's program is not there, or may not be
// run; 0 for other errors.
func notStarted(err error) int {
	switch {
	case !errors.Is(err, ErrNotStarted):
		return 0
	case errors.Is(err, fs.ErrPermission):
		return runner.ExitNotExecutable
	case errors.Is(err, fs.ErrNotExist):
		return runner.ExitNotFound
	}
	return 0
}

func (m *Machine) idle(digest string) {
	m.state, m.digest = linkpb.LaneState_LANE_STATE_IDLE, digest
	m.do(Report{m.readyReport()})
}

// fail closes the lane as one that failed; its processes may end by themselves.
func (m *Machine) fail(e ending) {
	e.exit.Message = Clip(e.reason, MaxMessageBytes)
	e.exit.Code = cmp.Or(e.exit.Code, 1)
	m.close(e, syscall.SIGKILL, 0)
}

// close ends the lane's processes. The first reason stands; a later one can
// only hasten the end.
func (m *Machine) close(e ending, signal syscall.Signal, grace time.Duration) {
	if m.paused() { // the leader deducts the pause from the run time
		m.critical = append(m.critical, m.run.pause.report)
	}
	if m.run != nil && m.run.pause != nil { // frozen ranks must never run again
		signal, grace = syscall.SIGKILL, 0
	}
	if m.ending == nil {
		e.reason = Clip(e.reason, MaxMessageBytes)
		m.interruptSwitch(e)
		m.ending = &e
		m.state = linkpb.LaneState_LANE_STATE_CLOSING
	}
	m.do(End{Signal: signal, Grace: grace})
}

// gone tells gangd the end, once no process is left.
func (m *Machine) gone(unflushed bool) {
	e := m.ending
	if e == nil {
		return
	}
	if m.run != nil {
		attempt := m.run.attempt()
		m.ended(e.outcome, true, e.reason, true)
		m.tell("Gang %s attempt %d %s", attempt.Gang, attempt.Number, verb(e))
	}
	m.report(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Closed{Closed: &linkpb.LaneClosed{
		Reason: e.reason, StoppedByNomad: e.byNomad, RunnerFailed: e.runnerFailed, ExitCode: int32(e.exit.Code), Unflushed: unflushed,
	}}})
	m.tell("Lane %s closed: %s", m.name, e.reason)
	e.exit.At = m.now
	m.do(Finish{e.exit})
}

func verb(e *ending) string {
	switch e.outcome {
	case linkpb.Outcome_OUTCOME_CANCELLED:
		return "cancelled: " + e.reason
	case linkpb.Outcome_OUTCOME_TASK_STOPPED:
		return "stopped: " + e.reason
	}
	return "failed: " + e.reason
}

// ended reports the end of the present run.
func (m *Machine) ended(outcome linkpb.Outcome, processesGone bool, message string, closing bool) {
	m.report(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Ended{Ended: &linkpb.Ended{
		Gang: m.run.order.GetGang(), Attempt: m.run.order.GetAttempt(),
		Outcome: outcome, ProcessesGone: processesGone, Message: Clip(message, MaxMessageBytes), Closing: closing,
	}}})
	m.run = nil
}

func (m *Machine) readyReport() *linkpb.KeeperReport {
	ready := &linkpb.LaneReady{ModelDigest: Clip(m.digest, MaxNameBytes), Model: m.parking.reported.GetModel()}
	return &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Ready{Ready: ready}}
}
