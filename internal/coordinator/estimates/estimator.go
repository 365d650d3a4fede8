// Package estimates learns load, run and checkpoint times from gangs, and reports them to the engine.
package estimates

import (
	"cmp"
	"time"

	"github.com/gangd/gangd/internal/coordinator/feed"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/coordinator/timings"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// Estimator measures load, run, step and checkpoint times. It supplies the engine with the times that neither the
// operator nor the user has declared.
type Estimator struct {
	step   *step.Step
	engine *feed.Engine

	fence   gang.Fence
	history *timings.History
}

// New returns an Estimator without history. fence identifies the current term.
func New(s *step.Step, engine *feed.Engine, fence gang.Fence) *Estimator {
	return &Estimator{step: s, engine: engine, fence: fence, history: timings.New(s.Writes())}
}

// Restore loads the stored history.
func (e *Estimator) Restore(records []*timings.Record) {
	e.history.Restore(records)
	e.ReportLoads()
}

// ReportLoads reports all learned load and wake times to the engine.
func (e *Estimator) ReportLoads() {
	for _, class := range e.history.LoadClasses() {
		e.reportLoad(class)
		e.reportWake(class)
	}
}

// LearnedTimes returns the learned load and wake times, keyed by gang.LoadKey.
func (e *Estimator) LearnedTimes() (loads, wakes map[string]time.Duration) {
	loads = make(map[string]time.Duration)
	wakes = make(map[string]time.Duration)
	for _, class := range e.history.LoadClasses() {
		key := gang.LoadKey(class.Model, class.Template)
		if load := e.history.Load(class); load > 0 {
			loads[key] = load
		}
		if wake := e.history.WakeTime(class); wake > 0 {
			wakes[key] = wake
		}
	}
	return loads, wakes
}

// Expire deletes the history that is older than before.
func (e *Estimator) Expire(before time.Time) { e.history.Expire(before) }

// WithEstimates returns the specification with learned values for the times that it omits.
func (e *Estimator) WithEstimates(spec *gang.Spec) *gang.Spec { return e.history.WithEstimates(spec) }

// RecordLoadTime records a lane's load time. Call it once the lane has accepted a run, because only then is it known
// whether the ranks speak the runner protocol. Without that protocol no weights stay loaded, so the time is ignored.
func (e *Estimator) RecordLoadTime(g *gangs.Gang, took time.Duration) {
	if took > 0 && !g.IsOrdinaryProgram() {
		e.observe(g, timings.Load, took)
		e.reportLoad(timings.LoadClass(g.Spec()))
	}
}

// RecordWakeTime records the time that a lane took to move its model from host RAM to the GPUs.
func (e *Estimator) RecordWakeTime(l *lanes.Lane, took time.Duration) {
	class := timings.LoadClass(&gang.Spec{Model: l.Model(), Template: l.Template()})
	e.record(class, timings.Wake, took)
	e.reportWake(class)
}

// RecordRestoreTime records the restore time once the first step is done. stepTime is that step's duration.
func (e *Estimator) RecordRestoreTime(g *gangs.Gang, stepTime time.Duration) {
	if g.ResumeCheckpoint() != nil && g.Times().Ready != 0 && g.Fence() == e.fence {
		e.observe(g, timings.Restore, max(0, e.step.Now().Sub(time.UnixMilli(g.Times().Ready))-stepTime))
	}
}

// RecordSaveTime records the duration of a checkpoint, and the gang's step time.
func (e *Estimator) RecordSaveTime(g *gangs.Gang, took time.Duration) {
	if g.IsOrdinaryProgram() {
		return // the wait for an ordinary program's files does not predict an urgent save
	}
	e.observe(g, timings.Save, took)
	if g.StepTime() > 0 {
		e.observe(g, timings.Step, g.StepTime())
	}
}

// RecordRunTime records the run time of a successful gang. It reports whether that gave the gang's timing class its
// first estimate.
func (e *Estimator) RecordRunTime(g *gangs.Gang) bool {
	class := timings.ClassOf(g.Spec())
	before := e.history.Estimate(class)
	if done := e.engine.ProgressAt(g.ID(), e.step.Now()); done > 0 {
		e.observe(g, timings.Run, done)
	}
	return before == 0 && e.history.Estimate(class) > 0
}

func (e *Estimator) observe(g *gangs.Gang, kind timings.Kind, took time.Duration) {
	if g.Spec().Overrides != nil || g.Spec().Warmup {
		return // a custom command or a warm-up says nothing about other gangs
	}
	class := timings.ClassOf(g.Spec())
	if kind == timings.Load {
		class = timings.LoadClass(g.Spec())
	}
	e.record(class, kind, took)
}

func (e *Estimator) record(class timings.Class, kind timings.Kind, took time.Duration) {
	evicted := e.history.Observe(class, kind, took, e.step.Now())
	if evicted.Model != "" && evicted.Tenant == "" {
		e.reportLoad(evicted)
		e.reportWake(evicted)
	}
}

// reportLoad reports a load time to the engine only if it has changed noticeably, because the update visits every gang.
func (e *Estimator) reportLoad(class timings.Class) {
	key := gang.LoadKey(class.Model, class.Template)
	load := e.history.Load(class)
	if load <= gang.LaneOpenTime {
		load = 0 // the assumed cost of opening a lane already covers this
	}
	if e.engine.Model(class.Model).Load > 0 || !timings.Differs(e.engine.Load(key), load) {
		return
	}
	if err := e.engine.Send(scheduler.ModelLoad{Model: key, Load: load}); err != nil {
		e.step.ReportInternalError("report load time to scheduler: %w", err)
		return
	}
	e.step.Log("updated model load time", "model", class.Model, "template", cmp.Or(class.Template, class.Model), "load", load.Round(time.Millisecond))
}

// reportWake is like reportLoad, for the time to activate a parked model. It always reports a first sample, because
// the engine reads 0 as unknown.
func (e *Estimator) reportWake(class timings.Class) {
	key := gang.LoadKey(class.Model, class.Template)
	wake := e.history.WakeTime(class)
	known := e.engine.WakeTime(key)
	if e.engine.Model(class.Model).Wake > 0 || (known == 0) == (wake == 0) && !timings.Differs(known, wake) {
		return
	}
	if err := e.engine.Send(scheduler.ModelWake{Model: key, Wake: wake}); err != nil {
		e.step.ReportInternalError("report wake time to scheduler: %w", err)
		return
	}
	e.step.Log("updated model wake time", "model", class.Model, "template", cmp.Or(class.Template, class.Model), "wake", wake.Round(time.Millisecond))
}
