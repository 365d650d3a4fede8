package sim

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// hostRAM lists the inactive models in a lane's host RAM, by lane key.
type hostRAM struct {
	parked []string
	// background is nil unless the lane is loading a model in the background.
	background *backgroundLoad
}

type backgroundLoad struct {
	key string
	end time.Duration
}

func (ls *laneSet) parkingEnabled() bool { return ls != nil && ls.world.scenario.ParkedModels > 0 }

// slots returns how many models a lane can park.
func (ls *laneSet) slots(l *lane) int {
	s := ls.world.scenario
	if s.OnlyWholeNodesPark && l.gpus.Count() < len(l.node.spec.GPUs) {
		return 0
	}
	return s.ParkedModels
}

// canSwitch reports whether a lane can switch to another model instead of being closed.
func (ls *laneSet) canSwitch(l *lane, key string) bool {
	return ls.parkingEnabled() && l != nil && key != "" && key != l.key && gang.FamilyOfLaneKey(key) == gang.FamilyOfLaneKey(l.key)
}

// switchTime returns how long a lane takes to switch to a model. A model's load time includes moving it to the GPUs.
func (ls *laneSet) switchTime(l *lane, key string) time.Duration {
	m := ls.world.models[gang.ModelOfLaneKey(key)]
	wake := scheduler.AssumedWake(m.Load, m.Wake)
	switch b := l.ram.background; {
	case slices.Contains(l.ram.parked, key):
		return wake
	case b != nil && b.key == key:
		return min(b.end-ls.world.now+wake, m.Load)
	}
	return m.Load
}

// setupTime returns the time until all members of a start have their model on the GPUs, and how many of them wake a
// parked model.
func (ls *laneSet) setupTime(w *world, j *job, d scheduler.Start) (longest time.Duration, woken int) {
	spec := j.Spec
	cold := len(d.Placement) - d.Warm
	for i := 0; ls.parkingEnabled() && i < len(d.Placement); i++ {
		m := d.Placement[i]
		key := spec.LaneKey()
		if l := ls.find(w.nodes[m.Node], cluster.MaskOf(m.GPUs)); ls.canSwitch(l, key) {
			longest = max(longest, ls.switchTime(l, key))
			cold--
			if slices.Contains(l.ram.parked, key) {
				woken++
			}
		}
	}
	if cold > 0 {
		return max(0, w.coldStart(spec.Model)+j.ColdOverhead), woken
	}
	return longest + j.WarmOverhead, woken
}

// switchTo parks a lane's model and activates another. Like a keeper, it first evicts the models that the ranking
// omits, and then the lowest-ranked ones.
func (ls *laneSet) switchTo(l *lane, spec *gang.Spec, ranking []string) {
	key := spec.LaneKey()
	ram := &l.ram
	slots := ls.slots(l)
	l.loadedAt = ls.world.now + ls.switchTime(l, key)
	if !slices.Contains(ram.parked, key) {
		ram.background = nil // a lane loads one model at a time
	} else if ram.background != nil {
		slots--
	}
	ram.parked = slices.Insert(slices.DeleteFunc(ram.parked, func(k string) bool { return k == key }), 0, l.key)
	position := func(key string) uint { return uint(slices.Index(ranking, key)) } // for a key that is not ranked, -1 becomes the largest value
	slices.SortStableFunc(ram.parked, func(a, b string) int { return cmp.Compare(position(a), position(b)) })
	ram.parked = ram.parked[:min(len(ram.parked), slots)]
	l.generation++
	ls.world.warmups.remove(l)
	l.key = key
}

// announce reports a lane that is getting a new model, both now and once the model is loaded.
func (ls *laneSet) announce(l *lane) {
	if ls.parkingEnabled() {
		ls.report(l)
		ls.world.timers.schedule(l.loadedAt, 0, func() { ls.report(l) })
	}
}

// report sends the scheduler a lane's parked models, unless the lane has closed.
func (ls *laneSet) report(l *lane) {
	if ls.find(l.node, l.gpus) != l {
		return
	}
	ev := scheduler.Parked{
		Place:  gang.Member{Node: l.node.spec.ID, GPUs: l.gpus.Indexes()},
		Models: slices.Clone(l.ram.parked), Slots: ls.slots(l),
	}
	if b := l.ram.background; b != nil {
		ev.Loading = b.key
	}
	ls.world.queueEvents(ev)
}

// loadInBackground executes a Preload. It takes the model's whole load time, after any load in progress.
func (ls *laneSet) loadInBackground(d scheduler.Preload) error {
	if !ls.parkingEnabled() || ls.world.nodes[d.Place.Node] == nil {
		return fmt.Errorf("the scheduler ordered a background load on node %s, which parks nothing", d.Place.Node)
	}
	w := ls.world
	l := ls.find(w.nodes[d.Place.Node], cluster.MaskOf(d.Place.GPUs))
	if l == nil {
		return nil // an earlier decision of the same round closed the lane
	}
	ram := &l.ram
	model := gang.ModelOfLaneKey(d.Model)
	ram.parked = slices.DeleteFunc(ram.parked, func(key string) bool { return key == d.Evict })
	if !ls.canSwitch(l, d.Model) || slices.Contains(ram.parked, d.Model) || ram.background != nil || len(ram.parked) >= ls.slots(l) {
		return fmt.Errorf("the scheduler ordered an invalid background load of model %s on node %s", model, d.Place.Node)
	}
	load := &backgroundLoad{d.Model, max(w.now, l.loadedAt) + w.models[model].Load}
	ram.background = load
	w.timers.schedule(load.end, 0, func() {
		if ram.background == load {
			ram.parked = append(ram.parked, load.key)
			ram.background = nil
			ls.report(l)
		}
	})
	return nil
}

// warmKeys turns the models with which a node starts into lane keys of the default template.
func (w *world) warmKeys(models []string) (keys []string) {
	for _, m := range models {
		keys = append(keys, gang.LoadKey(m, w.scenario.TemplateFor("")))
	}
	return keys
}
