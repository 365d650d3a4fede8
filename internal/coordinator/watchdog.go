package coordinator

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/coordinator/checkpoints"
	"github.com/gangd/gangd/internal/coordinator/estimates"
	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/feed"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/health"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/liveness"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/nodes"
	"github.com/gangd/gangd/internal/coordinator/rankhealth"
	"github.com/gangd/gangd/internal/coordinator/stats"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/coordinator/telemetry"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

const (
	// maxWrongAttempts is how many attempts may compute wrong results before the program is blamed.
	maxWrongAttempts = 2
	// unresponsiveLimit is how long a gang that reports no progress may run on an unresponsive GPU.
	unresponsiveLimit = 5 * time.Minute
	// maxUnresponsiveAttempts is how many consecutive attempts may fail on an unresponsive GPU without spending a
	// retry. The next one spends a retry, because the program itself may be hanging the GPUs.
	maxUnresponsiveAttempts = 3
)

// watchdog monitors the progress of running gangs, and stops gangs that hang, sit idle, have a straggler or compute
// wrong results.
type watchdog struct {
	cfg         *Config
	step        *step.Step
	engine      *feed.Engine
	gangs       *gangs.Table
	lanes       *lanes.Pool
	checkpoints *checkpoints.Manager
	nodes       *nodes.Registry
	health      *health.Judge
	telemetry   *telemetry.Store
	stopper     *stopper
	liveness    *liveness.Monitor
	stats       *stats.Stats
	estimator   *estimates.Estimator

	// restoredAt is when this term loaded its records from Consul.
	restoredAt time.Time
}

func (wd *watchdog) handleFinding(g *gangs.Gang, f rankhealth.Finding) {
	switch f.Kind {
	case rankhealth.Hang:
		wd.stopHung(g, f)
	case rankhealth.Slow:
		wd.migrateSlow(g, f)
	case rankhealth.Corrupt:
		wd.stopWrongResults(g, f.Step, f.Ranks, f.Why, nil)
	}
}

// checkHang stops a gang that has made no progress for too long.
func (wd *watchdog) checkHang(g *gangs.Gang) {
	if !g.ReportsActivity() {
		wd.handleFinding(g, wd.gangs.Watch(g).CheckSilence(wd.step.Now(), wd.pauseReason(g)))
	} else if f := wd.gangs.Watch(g).CheckInactivity(wd.step.Now(), wd.step.Now().Sub(g.RunBegan()), wd.pauseReason(g)); f.Kind == rankhealth.Hang {
		f.Why += "; " + g.LastOutput()
		wd.handleFinding(g, f)
	}
}

// pauseReason returns the reason, if any, why a gang's ranks are expected to make no progress.
func (wd *watchdog) pauseReason(g *gangs.Gang) rankhealth.Busy {
	if !wd.liveness.HasCurrentReports(g) || wd.liveness.SuspectMember(g) != nil && wd.liveness.InOutage() || g.WaitingForStore() != nil {
		return rankhealth.Held
	}
	return wd.checkpoints.Busy(g)
}

// stopHung stops a hung gang. If a rank is behind, its node is blamed. Otherwise gangs.Table.BlameHang may find the
// culprit when the ranks are stopped.
func (wd *watchdog) stopHung(g *gangs.Gang, f rankhealth.Finding) {
	if len(f.Ranks) > 0 {
		if l, _ := g.LocateRank(f.Ranks[0]); l != nil {
			wd.stopper.Fail(g, failure.RunnerFailed, f.Why, l)
			return
		}
	}
	wd.gangs.SuspectHang(g)
	wd.stopper.Fail(g, failure.RanksStalled, f.Why, nil)
}

// migrateSlow migrates a gang off a straggler GPU, if another GPU is free and the time saved on the remaining steps
// exceeds the cost of the move. A gang migrates only once: if it is slow again, its program is the cause.
func (wd *watchdog) migrateSlow(g *gangs.Gang, f rankhealth.Finding) {
	l, uuids := g.LocateRank(f.Ranks[0])
	alreadyMigrated := slices.ContainsFunc(g.Attempts(), func(a gang.Attempt) bool { return a.Cause == string(checkpoints.CauseStraggler) })
	if l == nil || alreadyMigrated || !g.CanSave() || wd.checkpoints.InGrace(g) {
		return
	}
	gain := time.Duration(g.Progress().Steps-g.FastestStep()) * f.Lost
	cost := wd.moveCost(g)
	if gain <= cost || !wd.canMove(l) {
		return
	}
	why := fmt.Sprintf("%s; GPU %v on %s", f.Why, l.GPUIndexes(uuids), wd.nodes.Name(l.Node()))
	for _, u := range uuids {
		if throttleReasons := l.Clocks()[u]; len(throttleReasons) > 0 {
			why += ", throttled by " + strings.Join(throttleReasons, " and ")
		}
	}
	if wd.checkpoints.MigrateOffStraggler(g, why) {
		wd.step.Log("migrating gang off a straggler GPU", "gang", g.ID(), "why", why, "gain", gain, "cost", cost)
		wd.nodes.AddFaults(uuids)
	}
}

// moveCost estimates the time that a migration takes.
func (wd *watchdog) moveCost(g *gangs.Gang) time.Duration {
	load := wd.cfg.Rules.Opening + wd.engine.Load(g.Spec().LoadKey())
	checkpoint := wd.estimator.WithEstimates(g.Spec()).Checkpoint
	startTime := time.Duration(g.Times().Started-g.Times().Decided) * time.Millisecond
	return max(load, startTime) + checkpoint.Cost + checkpoint.Restore
}

// canMove reports whether a member could move: its node has a free GPU, or another node has enough.
func (wd *watchdog) canMove(l *lanes.Lane) bool {
	model := func(n *cluster.Node) string { return n.GPUs[0].Model }
	ownNode := wd.engine.Cluster().Node(l.Node())
	if ownNode == nil || len(ownNode.GPUs) == 0 {
		return false
	}
	return slices.ContainsFunc(wd.engine.Cluster().Nodes(), func(n *cluster.Node) bool {
		free := n.Free().Count()
		return free > 0 && (n == ownNode || free >= len(l.GPUs()) && model(n) == model(ownNode))
	})
}

// stopWrongResults ends an attempt whose results are wrong starting at fromStep, without spending a retry. It reports
// the GPUs of the given ranks to package health, and discards the checkpoints since that step. After maxWrongAttempts
// such attempts, it fails the gang instead.
func (wd *watchdog) stopWrongResults(g *gangs.Gang, fromStep int, ranks []int, why string, culprit *lanes.Lane) {
	earlierWrongAttempts := 0
	for _, a := range g.Attempts() {
		if a.WrongFrom > 0 && a.N != g.Attempt() {
			earlierWrongAttempts++
		}
	}
	why = fmt.Sprintf("%s; detected at step %d", why, g.FastestStep())
	wd.gangs.DiscardResults(g, fromStep)
	if earlierWrongAttempts >= maxWrongAttempts {
		wd.health.BlameProgram(g.ID())
		wd.gangs.KillOnStop(g)
		wd.stopper.Fail(g, failure.Fatal, fmt.Sprintf("%s; %d earlier attempts also computed wrong results; check the program and its params", why, earlierWrongAttempts), culprit)
		return
	}
	run := g.Run()
	if suspect := wd.suspectGPUs(g, ranks, why); suspect != nil {
		culprit = suspect
	}
	switch {
	case g.Run() != run: // the quarantine has already restarted the gang
	case wd.gangs.ActiveOfRun(run) != nil:
		wd.stopper.Fail(g, failure.WrongResult, why, culprit)
	case g.CauseGuessed() && culprit != nil:
		wd.gangs.CorrectAndRefund(g, culprit, failure.WrongResult, why)
	}
}

// suspectGPUs reports the GPUs of the ranks that computed wrong results to package health, and returns the last of
// their lanes. Placement then prefers other GPUs. If the GPUs are not quarantined, the gang also avoids their nodes.
func (wd *watchdog) suspectGPUs(g *gangs.Gang, ranks []int, why string) *lanes.Lane {
	var suspects []*lanes.Lane
	var uuids []string
	for _, r := range ranks {
		if l, rankUUIDs := g.LocateRank(r); l != nil {
			suspects = append(suspects, l)
			uuids = append(uuids, rankUUIDs...)
		}
	}
	if len(suspects) == 0 { // any of the gang's GPUs could be faulty
		for _, l := range g.Lanes() {
			wd.nodes.AddFaults(l.UUIDs())
		}
		return nil
	}
	slices.Sort(uuids)
	uuids = slices.Compact(uuids) // ranks can share GPUs
	wd.nodes.AddFaults(uuids)
	if wd.health.HandleWrongResults(g, uuids, why) {
		wd.stopper.evacuate(uuids, gang.Quarantine{Why: why, Gang: g.ID(), Attempt: g.Attempt()})
	} else {
		for _, l := range suspects {
			wd.gangs.AvoidNode(g, l.Node())
		}
	}
	return suspects[len(suspects)-1]
}

// wrongResult handles a runner's own report of wrong results.
func (wd *watchdog) wrongResult(g *gangs.Gang, l *lanes.Lane, in msg.KeeperError, why string) {
	var suspects []int
	fromStep := in.GoodStep + 1
	switch {
	case in.Class == msg.ClassNotFinite:
		fromStep = wd.gangs.Watch(g).NotFiniteSince()
	case in.Culprit != nil && in.Class == msg.ClassDisputed:
		suspects = []int{in.Rank, *in.Culprit}
	case in.Culprit != nil:
		suspects = []int{*in.Culprit}
	default:
		suspects = []int{in.Rank}
	}
	wd.stopWrongResults(g, fromStep, suspects, why, l)
}

// recordSteps records the progress of a lane's ranks.
func (wd *watchdog) recordSteps(l *lanes.Lane, in msg.KeeperStep) {
	wd.recordRankStep(l, in.Run, in.N, in.RankStep)
	for _, other := range in.Others {
		wd.recordRankStep(l, in.Run, in.N, other)
	}
}

// recordRankStep records a rank's progress out of totalSteps, and compares the rank with its peers.
func (wd *watchdog) recordRankStep(l *lanes.Lane, run msg.Run, totalSteps int, in msg.RankStep) {
	g := wd.gangs.ActiveOfRun(run)
	if g == nil {
		return
	}
	validRank := wd.gangs.ObserveRank(g, in.Rank, l)
	if !validRank || in.I <= g.StepsOf(in.Rank) {
		return
	}
	newest := rankhealth.Step{I: in.I, Millis: in.Millis, CRC: in.CRC, NotFinite: in.NotFinite}
	finding := wd.gangs.Watch(g).RecordSteps(wd.step.Now(), in.Rank, totalSteps, append(slices.Clip(in.Past), newest)...)
	if wd.gangs.RecordFirstStep(g, in) {
		wd.estimator.RecordRestoreTime(g, in.Took())
		if wd.gangs.ClaimFirstStep(g) {
			wd.stats.RecordFirstStep(g)
		}
	}
	if wd.gangs.RecordRankStep(g, totalSteps, in) {
		wd.checkpoints.HandleStepDone(g)
	}
	wd.handleFinding(g, finding)
}

// runnerWarning logs and counts a runner's warning, with the GPU that it is about. A warning that puts the result in
// doubt is also stored in the gang's record.
func (wd *watchdog) runnerWarning(l *lanes.Lane, in msg.KeeperWarning) {
	g := wd.gangs.OfRun(in.Run)
	if g == nil || l.Run() != in.Run {
		return
	}
	if code := gang.NoticeCode(in.Class); code.IsValid() { // a notice is for the submitter, not the operator
		wd.gangs.AddNotice(g, code, in.Message)
		return
	}
	switch in.Class {
	case msg.ClassAmbiguousResume, msg.ClassAssumedWeights:
		wd.gangs.WarnOfOutput(g, in.Message)
		return
	case msg.ClassCorrupt, msg.ClassDisputed, msg.ClassModelChanged: // use a fixed text, because these messages vary and would displace other warnings
		wd.gangs.WarnOfOutput(g, "the runner reported "+in.Class+", so the result may be wrong: see the gang's log")
	}
	args := []any{"gang", g.ID(), "class", step.Clip(in.Class), "rank", in.Suspect}
	if suspect, uuids := g.LocateRank(in.Suspect); suspect != nil {
		args = append(args, "node", wd.nodes.Name(suspect.Node()), "gpus", uuids)
	}
	wd.step.Log("runner warning", append(args, "message", step.Clip(in.Message))...)
	wd.step.AddAction(msg.WarningMeasured{Class: in.Class})
}

// applyUnresponsiveDeadline stops a running gang on an unresponsive GPU if hang detection does not cover the gang.
// NVML can stall while GPUs compute, so an NVML timeout alone does not stop a gang that reports progress.
func (wd *watchdog) applyUnresponsiveDeadline(g *gangs.Gang) {
	l := g.UnresponsiveMember()
	if l == nil || wd.step.Now().Sub(l.UnresponsiveGPU().Since) < unresponsiveLimit {
		return
	}
	if !g.ReportsActivity() && !wd.gangs.Watch(g).CanDetectHang() && wd.pauseReason(g) != rankhealth.Held {
		wd.stopper.Fail(g, failure.RanksStalled, "the program does not report progress", nil)
	}
}

// loadAllowance is how long a runner may leave its GPUs idle before its first step, and after its last. A gang can
// set other times with start_timeout and finish_timeout. If an operator has set an idle limit, those settings cannot
// exceed loadAllowance.
const loadAllowance = 15 * time.Minute

// recordSamples attributes a host's samples to the gangs that held the GPUs throughout the sampling window.
func (wd *watchdog) recordSamples(in msg.GPUsSampled) {
	wd.telemetry.Put(wd.step.Now(), in.Report)
	for _, l := range wd.lanes.Holding(in.UUIDs) {
		if l.Gang() == "" || l.Charged() || !in.Within(l.HeldSince(), wd.step.Now()) || !wd.lanes.Occupies(l) {
			continue
		}
		sample := in.For(l.UUIDs())
		wd.lanes.AddUtilization(l, sample.Time)
		if g := wd.gangs.ActiveOfRun(l.Run()); g != nil && l.Member() < len(g.Lanes()) {
			wd.watchIdle(g, l, sample)
		}
	}
}

// watchIdle records a member's sample, and applies the gang's idle timeout. It runs only when a sample arrives, so
// missing telemetry never stops a gang.
func (wd *watchdog) watchIdle(g *gangs.Gang, l *lanes.Lane, sample telemetry.Sample) {
	w := wd.gangs.GPUWatch(g)
	for i, other := range g.Lanes() {
		if !g.HasUnfinishedMemberOn(other) {
			w.MarkMemberDone(i)
		}
	}
	if wd.mayIdle(g) {
		w.ExcuseIdleness(wd.step.Now())
	}
	w.Observe(wd.step.Now(), l.Member(), sample)
	timeout := wd.cfg.Policy.IdleTimeout(g.Spec())
	switch w.Judge(wd.step.Now(), timeout.After) {
	case telemetry.Warn:
		wd.step.Log("gang is idle, and will be stopped at its idle timeout", "gang", g.ID(), "tenant", g.Tenant(), "idle", w.Idle(wd.step.Now()), "idle_timeout", timeout.After)
		wd.step.AddAction(msg.IdleMeasured{Workload: g.Workload()})
		wd.step.Notify(g.ID())
	case telemetry.Withdraw:
		wd.step.Notify(g.ID())
	case telemetry.Stop:
		wd.step.AddAction(msg.IdleMeasured{Workload: g.Workload(), Stopped: true})
		wd.stopper.Fail(g, failure.GPUsIdle, fmt.Sprintf("its GPUs were idle for %s", timeout), nil)
	}
}

// mayIdle reports whether a gang's GPUs are expected to be idle, for example while it loads or uploads.
func (wd *watchdog) mayIdle(g *gangs.Gang) bool {
	switch {
	case g.State() != gang.Running, wd.pauseReason(g) == rankhealth.Held, wd.liveness.SuspectMember(g) != nil, g.OnlyUploadsLeft(), wd.checkpoints.Uploading(g):
		return true
	case g.IsOrdinaryProgram(): // a keeper that has not reconnected may be uploading
		return !g.AllKeepersKnown() || wd.step.Now().Sub(g.RunBegan()) < wd.idleAllowance(g, g.Spec().Timeouts.Start)
	case g.FastestStep() == 0: // the allowance restarts after a failover
		return wd.step.Now().Sub(step.Latest(g.RunBegan(), wd.restoredAt)) < wd.idleAllowance(g, cmp.Or(g.Spec().Timeouts.Start, loadAllowance))
	case g.Progress().Steps > 0 && g.FastestStep() >= g.Progress().Steps:
		return wd.step.Now().Sub(g.SteppedAt()) < wd.idleAllowance(g, cmp.Or(g.Spec().Timeouts.Finish, loadAllowance))
	}
	return false
}

// idleAllowance returns the idle time that a gang requested, capped at loadAllowance if an operator has set an idle limit.
func (wd *watchdog) idleAllowance(g *gangs.Gang, requested time.Duration) time.Duration {
	if wd.cfg.Policy.IdleLimit(g.Spec()).After > 0 {
		return min(requested, loadAllowance)
	}
	return requested
}
