package gangs

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/rankhealth"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// ObserveRank reports whether a rank is in range. One that differs from its member's index shows that each GPU has a rank.
func (t *Table) ObserveRank(g *Gang, rank int, l *lanes.Lane) bool {
	if rank < 0 || rank >= g.rec.Members.GPUs() {
		return false
	}
	g.rankEach = g.rankEach || rank != l.Member()
	return true
}

// Watch returns the attempt's hang and straggler detector, which starts on first use.
func (t *Table) Watch(g *Gang) *rankhealth.Watch {
	if g.watch == nil {
		g.watch = rankhealth.New(g.rec.Members.GPUs(), t.step.Now())
		g.watch.Timeouts = g.spec.Timeouts
	}
	return g.watch
}

// NextDeadline returns a time, at most limit, before which a running gang cannot hang, reach max_run or need NoteRunning.
func (t *Table) NextDeadline(g *Gang, limit time.Time) time.Time {
	if g.spec.MaxRun > 0 {
		limit = step.Earliest(limit, t.step.Now().Add(g.spec.MaxRun-g.RanFor(t.step.Now())))
		if slices.ContainsFunc(g.lanes, (*lanes.Lane).WritesVolume) {
			limit = step.Earliest(limit, time.UnixMilli(max(g.rec.Times.Started, g.rec.SeenRunning)).Add(seenInterval))
		}
	}
	return step.Earliest(limit, cmp.Or(t.Watch(g).EarliestHang(), limit))
}

func (t *Table) ObserveStage(l *lanes.Lane, in msg.KeeperStage) {
	g := t.Active(in.Run)
	if g == nil || !t.ObserveRank(g, in.Rank, l) {
		return
	}
	t.Watch(g).Stage(t.step.Now(), in.Stage)
	if in.Rank == 0 && g.progress.Stage != in.Stage {
		g.progress.Stage = in.Stage
		t.step.Notify(g.rec.ID)
	}
}

// Advance applies a rank's step of n, and reports whether the slowest rank has advanced.
func (t *Table) Advance(g *Gang, n int, in msg.RankStep) bool {
	g.ranks[in.Rank] = in.I
	t.Stepped(g, in.I, in.Took())
	slowest := in.I
	if len(g.ranks) < len(g.rec.Members) { // a runner may have only one process per member
		slowest = 0
	}
	for _, i := range g.ranks {
		slowest = min(slowest, i)
	}
	if slowest <= g.progress.Step {
		return false
	}
	g.progress.Step = slowest
	g.progress.Steps = n
	g.progress.StepMillis = in.Millis
	t.step.Notify(g.rec.ID)
	t.correctEnd(g)
	return true
}

// Stepped records the fastest rank's step and updates the step time. work excludes waiting for other ranks.
func (t *Table) Stepped(g *Gang, done int, work time.Duration) {
	if done <= g.fastestStep {
		return
	}
	each := work
	if !g.steppedAt.IsZero() {
		each = max(work, t.step.Now().Sub(g.steppedAt)/time.Duration(done-g.fastestStep))
	}
	g.stepTime = (cmp.Or(g.stepTime, each) + each) / 2
	g.fastestStep = done
	g.steppedAt = t.step.Now()
}

// StepsOf returns how many steps a rank is known to have completed.
func (g *Gang) StepsOf(rank int) int { return g.ranks[rank] }

// FirstStep records the time of the attempt's first step, if this is it. A new leader may see a later
// one first; the time then stays unknown.
func (t *Table) FirstStep(g *Gang, in msg.RankStep) bool {
	first := in.I
	from := 0
	if len(in.Past) > 0 {
		first = in.Past[0].I
	}
	if g.resumed != nil {
		from = g.resumed.Step
	}
	if g.rec.Times.Stepped != 0 || first > from+1 {
		return false
	}
	t.editLazily(g).Times.Stepped = gang.Millis(t.step.Now())
	return true
}

// ClaimFirstStep returns true once over all attempts and terms, for measuring the time to the first step.
func (t *Table) ClaimFirstStep(g *Gang) (first bool) {
	first = !g.firstStepCounted
	g.firstStepCounted = true
	return first
}

// RunsPlainProgram records that the ranks report no steps. Saves count as steps instead, from the newest checkpoint on.
func (t *Table) RunsPlainProgram(g *Gang) {
	g.plain = true
	if s := g.rec.Newest(); s != nil {
		g.fastestStep = s.Step
	}
}

// CountSave advances a plain program to the step of a save that was ordered.
func (t *Table) CountSave(g *Gang, n int) { g.fastestStep = n }

// SaveProgressed postpones hang detection while a checkpoint is being written.
func (t *Table) SaveProgressed(g *Gang) {
	if g.watch != nil {
		g.watch.SaveProgressed(t.step.Now())
	}
}

const (
	// A pace is measured over at least paceSteps and paceTime. The latter is also the least time
	// between two corrections of an attempt.
	paceSteps = 3
	paceTime  = 5 * time.Second
	// minCorrection is the smallest change of an expected end that is worth a decision.
	minCorrection = 5 * time.Second
	// maxTail bounds the allowance for work after the last step, such as decoding and uploading.
	maxTail = time.Minute
)

// paceMeter measures an attempt's mean step time from the first step that this leader has seen,
// which excludes loading, restoring and compiling.
type paceMeter struct {
	firstStep int
	firstAt   time.Time
	// quietUntil is the earliest time of the next correction.
	quietUntil time.Time
}

// remaining records a step, and returns the time for the steps that are left once that is known.
func (m *paceMeter) remaining(p gang.Progress, now time.Time) (time.Duration, bool) {
	if m.firstAt.IsZero() {
		*m = paceMeter{p.Step, now, now.Add(paceTime)}
	}
	done := p.Step - m.firstStep
	if done < paceSteps || now.Before(m.quietUntil) || p.Step > p.Steps {
		return 0, false
	}
	left := float64(now.Sub(m.firstAt)) / float64(done) * float64(p.Steps-p.Step)
	return time.Duration(min(left, float64(gang.MaxDuration))), true
}

// correctEnd tells the engine when a gang's steps contradict its expected end. Steps do not show what
// follows them, so an earlier end takes more evidence than a later one.
func (t *Table) correctEnd(g *Gang) {
	now := t.step.Now()
	left, known := g.meter.remaining(g.progress, now)
	if !known {
		return
	}
	_, end, _ := t.engine.Expect(g.rec.ID, now)
	expected := end.Sub(now)
	whole := now.Sub(g.meter.firstAt) + left
	if end.IsZero() || left-expected < max(minCorrection, left/20) && expected-left < max(minCorrection, whole/4) {
		return
	}
	g.meter.quietUntil = now.Add(paceTime)
	t.engine.TellLater(scheduler.Progress{ID: g.rec.ID, Attempt: g.rec.Attempt, Remaining: left + min(whole/20, maxTail)})
}
