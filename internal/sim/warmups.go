package sim

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

const (
	// minWarmInterval is how often the leader tops models up to their min_warm.
	minWarmInterval = 10 * time.Second
	// warmupPrefix cannot occur in the name of a scenario's gang.
	warmupPrefix = "warm-up:"
)

// WarmupSubmitted is the first record of a warm-up gang, which opens one lane for min_warm.
// Warm-up gangs are not in the scenario, and count only towards GPU time.
type WarmupSubmitted struct {
	Model string `json:"model"`
	Tier  string `json:"tier"`
	GPUs  int    `json:"gpus"`
}

// Event names the fact.
func (WarmupSubmitted) Event() string { return "warmup" }

// IsWarmup reports whether an ID is that of a warm-up gang.
func IsWarmup(id gang.ID) bool { return strings.HasPrefix(string(id), warmupPrefix) }

// warmups submits warm-up gangs for models below their min_warm, as the leader does. The zero
// value does nothing.
type warmups struct {
	// specs are by model, and follow the model's newest successful gang.
	specs map[string]*gang.Spec
	// queued counts the waiting warm-up gangs, by model.
	queued map[string]int
	jobs   []*job
	// scheduled is set while a top-up is on the agenda.
	scheduled bool
}

// learnWarmup records how to open a lane of the model of a gang that succeeded.
func (w *world) learnWarmup(a *attempt) {
	spec := *a.job.Spec
	if w.scenario.LaneIdle == nil || w.lanes.timeout == 0 || spec.Warmup || w.models[spec.Model].MinWarm == 0 {
		return
	}
	if w.warmups.specs == nil {
		w.warmups.specs, w.warmups.queued = make(map[string]*gang.Spec), make(map[string]int)
	}
	if spec.GPUsPerNode == 0 { // the agent resolves this on submission
		spec.GPUsPerNode = len(a.members[0].GPUs)
	}
	w.warmups.specs[spec.Model] = new(spec.WarmupSpec())
}

func (w *world) missingLanes(m scheduler.Model) int {
	if w.warmups.specs[m.Name] == nil {
		return 0
	}
	// Requests beyond one lane for each GPU could never start.
	return max(0, min(m.MinWarm, w.account.capacity)-w.lanes.count[m.Name]-w.warmups.queued[m.Name])
}

// scheduleTopUp puts the leader's next check on the agenda, if it will have anything to do.
func (w *world) scheduleTopUp() {
	short := func(m scheduler.Model) bool { return w.missingLanes(m) > 0 }
	if w.warmups.specs == nil || w.warmups.scheduled || !slices.ContainsFunc(w.scenario.Rules.Models, short) {
		return
	}
	w.warmups.scheduled = true
	w.agenda.note(w.now.Truncate(minWarmInterval)+minWarmInterval, 0, w.topUp)
}

func (w *world) topUp() {
	w.warmups.scheduled = false
	for _, m := range w.scenario.Rules.Models {
		for range w.missingLanes(m) {
			id, spec := gang.ID(fmt.Sprint(warmupPrefix, len(w.warmups.jobs))), w.warmups.specs[m.Name]
			w.account.arrivals++
			j := &job{ScenarioGang: config.ScenarioGang{ID: id, Spec: spec, At: w.now}, seq: w.account.arrivals}
			w.jobs[id], w.warmups.jobs = j, append(w.warmups.jobs, j)
			w.tell(id, WarmupSubmitted{m.Name, spec.Tier, spec.GPUs})
			w.submit(j, time.Time{})
		}
	}
}

// move is world.move for a warm-up gang, which neither counts as demand nor prolongs the simulation.
func (u *warmups) move(j *job, to stage) {
	if j.stage == waiting {
		u.queued[j.Spec.Model]--
	}
	if j.stage = to; to == waiting {
		u.queued[j.Spec.Model]++
	}
}
