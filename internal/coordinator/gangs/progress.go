package gangs

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/rankhealth"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// ObserveRank reports whether a rank number is in range. If the rank differs from its member's index, it also records
// that the gang has one rank per GPU.
func (t *Table) ObserveRank(g *Gang, rank int, l *lanes.Lane) bool {
	if rank < 0 || rank >= g.rec.Members.GPUs() {
		return false
	}
	g.rankPerGPU = g.rankPerGPU || rank != l.Member()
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

// NextDeadline returns the earliest time at which a running gang can count as hung, reach max_run or need
// RecordRunning. It returns limit if that is earlier.
func (t *Table) NextDeadline(g *Gang, limit time.Time) time.Time {
	if g.spec.MaxRun > 0 {
		limit = step.Earliest(limit, t.step.Now().Add(g.spec.MaxRun-g.RanFor(t.step.Now())))
		if slices.ContainsFunc(g.lanes, (*lanes.Lane).WritesVolume) {
			limit = step.Earliest(limit, time.UnixMilli(max(g.rec.Times.Started, g.rec.SeenRunning)).Add(seenInterval))
		}
	}
	return step.Earliest(limit, cmp.Or(t.Watch(g).EarliestHang(), limit))
}

// ObserveStage records the stage that a rank has entered, such as "decode". The gang's progress shows the stage of rank 0.
func (t *Table) ObserveStage(l *lanes.Lane, in msg.KeeperStage) {
	g := t.ActiveOfRun(in.Run)
	if g == nil || !t.ObserveRank(g, in.Rank, l) {
		return
	}
	t.Watch(g).RecordStage(t.step.Now(), in.Stage)
	if in.Rank == 0 && g.progress.Stage != in.Stage {
		g.progress.Stage = in.Stage
		t.step.Notify(g.rec.ID)
	}
}

// RecordRankStep records that a rank has completed a step out of totalSteps, and reports whether the slowest rank has
// advanced.
func (t *Table) RecordRankStep(g *Gang, totalSteps int, in msg.RankStep) bool {
	g.stepsByRank[in.Rank] = in.I
	t.RecordFastestStep(g, in.I, in.Took())
	slowest := in.I
	if len(g.stepsByRank) < len(g.rec.Members) { // some ranks have not reported; every member has at least one
		slowest = 0
	}
	for _, i := range g.stepsByRank {
		slowest = min(slowest, i)
	}
	if slowest <= g.progress.Step {
		return false
	}
	g.progress.Step = slowest
	g.progress.Steps = totalSteps
	g.progress.StepMillis = in.Millis
	t.step.Notify(g.rec.ID)
	t.correctEnd(g)
	return true
}

// RecordFastestStep records the fastest rank's step, and updates the step time. work is the time that the rank spent on
// the step, excluding its waits for other ranks.
func (t *Table) RecordFastestStep(g *Gang, done int, work time.Duration) {
	if done <= g.fastestStep {
		return
	}
	if g.rec.Times.Restoring {
		times := &t.edit(g).Times // stored now, or a new leader would count all the time since the start as loading
		times.Restoring = false
		times.Restored = gang.Millis(t.step.Now())
	}
	stepTime := work
	if !g.steppedAt.IsZero() {
		stepTime = max(work, t.step.Now().Sub(g.steppedAt)/time.Duration(done-g.fastestStep))
	}
	g.stepTime = (cmp.Or(g.stepTime, stepTime) + stepTime) / 2
	g.fastestStep = done
	g.steppedAt = t.step.Now()
}

// StepsOf returns how many steps a rank is known to have completed.
func (g *Gang) StepsOf(rank int) int { return g.stepsByRank[rank] }

// RecordFirstStep records the time of the attempt's first step if the report includes that step, and reports whether it
// did. If a new leader sees only later steps, the time stays unknown.
func (t *Table) RecordFirstStep(g *Gang, in msg.RankStep) bool {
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

// ClaimFirstStep returns true only once per gang, across all attempts and terms, so that the time to first step is
// measured once.
func (t *Table) ClaimFirstStep(g *Gang) (first bool) {
	first = !g.firstStepCounted
	g.firstStepCounted = true
	return first
}

// MarkOrdinaryProgram records that the ranks report no steps. Saves count as steps instead, from the newest checkpoint
// on.
func (t *Table) MarkOrdinaryProgram(g *Gang) {
	g.ordinary = true
	if s := g.rec.NewestCheckpoint(); s != nil {
		g.fastestStep = s.Step
	}
}

// CountSave advances an ordinary program to the step of a save that was ordered.
func (t *Table) CountSave(g *Gang, saveStep int) { g.fastestStep = saveStep }

// SaveProgressed postpones hang detection while a checkpoint is being written.
func (t *Table) SaveProgressed(g *Gang) {
	if g.watch != nil {
		g.watch.SaveProgressed(t.step.Now())
	}
}

const (
	// The step rate is measured over at least paceSteps steps and at least paceTime. paceTime is also the minimum
	// time between two corrections of an attempt's expected end.
	paceSteps = 3
	paceTime  = 5 * time.Second
	// minCorrection is the smallest change of an expected end that is reported to the engine.
	minCorrection = 5 * time.Second
	// maxTail limits the time allowed for work after the last step, such as decoding and uploading.
	maxTail = time.Minute
)

// paceMeter measures an attempt's mean step time. It starts at the first step that this leader has seen, so the mean
// excludes loading, restoring and compiling.
type paceMeter struct {
	firstStep int
	firstAt   time.Time
	// nextCorrection is the earliest time of the next correction.
	nextCorrection time.Time
}

// remaining records a step, and estimates the time for the remaining steps. It returns false until enough steps were measured.
func (m *paceMeter) remaining(p client.Progress, now time.Time) (time.Duration, bool) {
	if m.firstAt.IsZero() {
		*m = paceMeter{p.Step, now, now.Add(paceTime)}
	}
	done := p.Step - m.firstStep
	if done < paceSteps || now.Before(m.nextCorrection) || p.Step > p.Steps {
		return 0, false
	}
	left := float64(now.Sub(m.firstAt)) / float64(done) * float64(p.Steps-p.Step)
	return time.Duration(min(left, float64(gang.MaxDuration))), true
}

// correctEnd updates a gang's expected end in the engine if its step rate contradicts it. It moves the end earlier
// only for a large difference, because the step rate says nothing about the work that follows the last step.
func (t *Table) correctEnd(g *Gang) {
	now := t.step.Now()
	left, known := g.meter.remaining(g.progress, now)
	if !known {
		return
	}
	_, end, _ := t.engine.ExpectedTimes(g.rec.ID, now)
	expected := end.Sub(now)
	total := now.Sub(g.meter.firstAt) + left
	if end.IsZero() || left-expected < max(minCorrection, left/20) && expected-left < max(minCorrection, total/4) {
		return
	}
	g.meter.nextCorrection = now.Add(paceTime)
	t.engine.SendLater(scheduler.Progress{ID: g.rec.ID, Attempt: g.rec.Attempt, Remaining: left + min(total/20, maxTail)})
}
