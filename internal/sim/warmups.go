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
	u := &minWarm{world: w, planner: warmups.New(), lanes: make(map[string][]*lane)}
	if idle := w.scenario.LaneIdle; idle != nil && *idle > 0 {
		for _, m := range w.scenario.Rules.Models {
			if m.MinWarm > 0 {
				u.lanes[m.Name] = nil
			}
		}
		u.planner.Declare(catalog.Declaration{})
		u.reconcile() // begins the models' histories
	}
	return u
}

func (u *minWarm) succeeded(a *attempt) {
	spec := *a.job.Spec
	if spec.GPUsPerNode == 0 { // the agent resolves this on submission
		spec.GPUsPerNode = len(a.members[0].GPUs)
	}
	u.planner.Succeeded(&spec)
}

// changed schedules the planner if a model's min_warm applies, and reports whether it does.
func (u *minWarm) changed(model string) bool {
	_, applies := u.lanes[model]
	if applies && !u.scheduled {
		u.scheduled = true
		u.world.timers.schedule(u.world.now.Truncate(warmups.MinWarmInterval)+warmups.MinWarmInterval, 0, u.reconcile)
	}
	return applies
}

func (u *minWarm) add(l *lane) {
	if u.changed(l.Model) {
		u.lanes[l.Model] = append(u.lanes[l.Model], l)
	}
}

func (u *minWarm) remove(l *lane) {
	if u.changed(l.Model) {
		u.lanes[l.Model] = slices.DeleteFunc(u.lanes[l.Model], func(o *lane) bool { return o == l })
	}
}

func (u *minWarm) keeps(l *lane) bool {
	open, applies := u.lanes[l.Model]
	return applies && u.planner.Keeps(l.Lane, u.world.models[l.Model].MinWarm, func(string) int { return len(open) })
}

func (u *minWarm) lanesOf(model string) iter.Seq[warmups.Lane] {
	return func(yield func(warmups.Lane) bool) {
		for _, l := range u.lanes[model] {
			view := l.Lane
			view.Loaded = l.loaded <= u.world.now
			if !view.Loaded {
				view.State = gang.LaneOpening
				u.changed(model) // once loaded, it may displace an idle lane
			}
			if !yield(view) {
				return
			}
		}
	}
}

func (u *minWarm) reconcile() {
	w := u.world
	u.scheduled = false
	s := warmups.State{
		Now: w.clock(), Models: w.scenario.Rules.Models, LaneIdle: *w.scenario.LaneIdle,
		Lanes: u.lanesOf, Succeeded: slices.Values([]*gang.Spec{}),
	}
	u.recent = slices.DeleteFunc(u.recent, func(j *job) bool {
		return j.stage == finished && (j.outcome != Failed || w.now-j.ended >= warmups.Backoff)
	})
	for _, j := range u.recent {
		switch j.stage {
		case waiting:
			s.Gangs = append(s.Gangs, warmups.Gang{ID: j.ID, Spec: j.Spec, State: gang.Queued})
		case finished:
			s.Gangs = append(s.Gangs, warmups.Gang{ID: j.ID, Spec: j.Spec, State: gang.Failed, Ended: epoch.Add(j.ended)})
			u.changed(j.Spec.Model) // until the back-off ends
		}
	}
	requests, needed := u.planner.Reconcile(s)
	for _, j := range u.recent {
		if j.stage == waiting && !needed[j.ID] {
			w.cancel(j)
		}
	}
	for _, r := range requests {
		u.submit(r)
	}
	for _, m := range s.Models {
		w.lanes.review(slices.Clone(u.lanes[m.Name])...)
	}
}

func (u *minWarm) submit(r warmups.Request) {
	w := u.world
	for range r.Count {
		id := gang.ID(fmt.Sprint(warmupPrefix, len(u.jobs)))
		w.account.arrivals++
		j := &job{ScenarioGang: config.ScenarioGang{ID: id, Spec: &r.Spec, At: w.now}, seq: w.account.arrivals}
		w.jobs[id] = j
		u.jobs = append(u.jobs, j)
		u.recent = append(u.recent, j)
		w.emit(id, WarmupSubmitted{r.Spec.Model, r.Spec.Tier, r.Spec.GPUs, r.Spec.Template})
		w.submit(j, time.Time{})
	}
	u.planner.Submitted(r.Spec.Model, "")
}
