package sim

import (
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/coordinator/warmups"
	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
)

// warmupPrefix cannot occur in the name of a scenario's gang.
const warmupPrefix = "warm-up:"

// WarmupSubmitted is the first record of a warm-up gang, which opens one lane for min_warm.
// Warm-up gangs are not in the scenario, and count only towards GPU time.
type WarmupSubmitted struct {
	Model string `json:"model"`
	Tier  string `json:"tier"`
	GPUs  int    `json:"gpus"`
	// Template lets the Checker determine which lanes the gang can switch.
	Template string `json:"-"`
}

// Event implements Fact.
func (WarmupSubmitted) Event() string { return "warmup" }

// IsWarmup reports whether an ID belongs to a warm-up gang.
func IsWarmup(id gang.ID) bool { return strings.HasPrefix(string(id), warmupPrefix) }

// minWarm runs the leader's warm-up planner. To save time, it runs the planner only after a change, at the next
// interval at which the planner may submit gangs.
type minWarm struct {
	world   *world
	planner *warmups.Planner
	// lanes has an entry for each model whose min_warm applies: its open lanes, oldest first.
	lanes map[string][]*lane
	// jobs lists all warm-up gangs, and recent lists those that the planner still needs.
	jobs, recent []*job
	scheduled    bool
}

func newMinWarm(w *world) *minWarm {
	mw := &minWarm{world: w, planner: warmups.New(), lanes: make(map[string][]*lane)}
	if idle := w.scenario.LaneIdle; idle != nil && *idle > 0 {
		for _, m := range w.scenario.Rules.Models {
			if m.MinWarm > 0 {
				mw.lanes[m.Name] = nil
			}
		}
		mw.planner.Declare(catalog.Declaration{})
		mw.reconcile() // starts the planner's history of each model
	}
	return mw
}

func (mw *minWarm) recordSuccess(a *attempt) {
	spec := *a.job.Spec
	if spec.GPUsPerNode == 0 { // fill in the member size, as the agent does on submission
		spec.GPUsPerNode = len(a.members[0].GPUs)
	}
	mw.planner.RecordSuccess(&spec)
}

// notifyChange schedules the planner if a model's min_warm applies, and reports whether it applies.
func (mw *minWarm) notifyChange(model string) bool {
	_, applies := mw.lanes[model]
	if applies && !mw.scheduled {
		mw.scheduled = true
		mw.world.timers.schedule(mw.world.now.Truncate(warmups.MinWarmInterval)+warmups.MinWarmInterval, 0, mw.reconcile)
	}
	return applies
}

func (mw *minWarm) add(l *lane) {
	if mw.notifyChange(l.Model) {
		mw.lanes[l.Model] = append(mw.lanes[l.Model], l)
	}
}

func (mw *minWarm) remove(l *lane) {
	if mw.notifyChange(l.Model) {
		mw.lanes[l.Model] = slices.DeleteFunc(mw.lanes[l.Model], func(o *lane) bool { return o == l })
	}
}

func (mw *minWarm) keeps(l *lane) bool {
	open, applies := mw.lanes[l.Model]
	return applies && mw.planner.Keeps(l.Lane, mw.world.models[l.Model].MinWarm, func(string) int { return len(open) })
}

func (mw *minWarm) lanesOf(model string) iter.Seq[warmups.Lane] {
	return func(yield func(warmups.Lane) bool) {
		for _, l := range mw.lanes[model] {
			view := l.Lane
			view.Loaded = l.loadedAt <= mw.world.now
			if !view.Loaded {
				view.State = gang.LaneOpening
				mw.notifyChange(model) // plan again, because once loaded, this lane may replace an idle one
			}
			if !yield(view) {
				return
			}
		}
	}
}

func (mw *minWarm) reconcile() {
	w := mw.world
	mw.scheduled = false
	s := warmups.State{
		Now: w.clock(), Models: w.scenario.Rules.Models, LaneIdle: *w.scenario.LaneIdle,
		Lanes: mw.lanesOf, Succeeded: slices.Values([]*gang.Spec{}),
	}
	mw.recent = slices.DeleteFunc(mw.recent, func(j *job) bool {
		return j.stage == finished && (j.outcome != Failed || w.now-j.ended >= warmups.Backoff)
	})
	for _, j := range mw.recent {
		switch j.stage {
		case waiting:
			s.Gangs = append(s.Gangs, warmups.Gang{ID: j.ID, Spec: j.Spec, State: gang.Queued})
		case finished:
			s.Gangs = append(s.Gangs, warmups.Gang{ID: j.ID, Spec: j.Spec, State: gang.Failed, Ended: epoch.Add(j.ended)})
			mw.notifyChange(j.Spec.Model) // keep planning until the backoff ends
		}
	}
	requests, needed := mw.planner.Reconcile(s)
	for _, j := range mw.recent {
		if j.stage == waiting && !needed[j.ID] {
			w.cancel(j)
		}
	}
	for _, r := range requests {
		mw.submit(r)
	}
	for _, m := range s.Models {
		w.lanes.closeIfUnneeded(slices.Clone(mw.lanes[m.Name])...)
	}
}

func (mw *minWarm) submit(r warmups.Request) {
	w := mw.world
	for range r.Count {
		id := gang.ID(fmt.Sprint(warmupPrefix, len(mw.jobs)))
		w.account.arrivals++
		j := &job{ScenarioGang: config.ScenarioGang{ID: id, Spec: &r.Spec, At: w.now}, seq: w.account.arrivals}
		w.jobs[id] = j
		mw.jobs = append(mw.jobs, j)
		mw.recent = append(mw.recent, j)
		w.emit(id, WarmupSubmitted{r.Spec.Model, r.Spec.Tier, r.Spec.GPUs, r.Spec.Template})
		w.submit(j, time.Time{})
	}
	mw.planner.RecordSubmission(r.Spec.Model, "")
}
