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

func (p *lanes) parks() bool { return p != nil && p.world.scenario.ParkedModels > 0 }

func (p *lanes) switches(l *lane, key string) bool {
	return p.parks() && l != nil && key != "" && key != l.key && gang.FamilyOfLaneKey(key) == gang.FamilyOfLaneKey(l.key)
}

// switchTime returns how long a lane takes to switch to a model. A load includes the move to the GPUs.
func (p *lanes) switchTime(l *lane, key string) time.Duration {
	m := p.world.models[gang.ModelOfLaneKey(key)]
	wake := scheduler.AssumedWake(m.Load, m.Wake)
	switch b := l.ram.background; {
	case slices.Contains(l.ram.parked, key):
		return wake
	case b != nil && b.key == key:
		return min(b.end-p.world.now+wake, m.Load)
	}
	return m.Load
}

// setup returns the time until all members of a start have their model on the GPUs, and how many
// of them wake it.
func (p *lanes) setup(w *world, spec *gang.Spec, d scheduler.Start) (longest time.Duration, woken int) {
	cold := len(d.Placement) - d.Warm
	for i := 0; p.parks() && i < len(d.Placement); i++ {
		m := d.Placement[i]
		key := spec.LaneKey()
		if l := p.find(w.nodes[m.Node], cluster.MaskOf(m.GPUs)); p.switches(l, key) {
			longest = max(longest, p.switchTime(l, key))
			cold = cold - 1
			if slices.Contains(l.ram.parked, key) {
				woken++
			}
		}
	}
	if cold > 0 {
		longest = w.coldStart(spec.Model)
	}
	return longest, woken
}

// switchTo parks a lane's model and activates another. Like a keeper, it first evicts the models that the ranking
// omits, and then the lowest-ranked ones.
func (p *lanes) switchTo(l *lane, spec *gang.Spec, ranking []string) {
	key := spec.LaneKey()
	ram := &l.ram
	slots := p.world.scenario.ParkedModels
	l.loaded = p.world.now + p.switchTime(l, key)
	if !slices.Contains(ram.parked, key) {
		ram.background = nil // a lane loads one model at a time
	} else if ram.background != nil {
		slots--
	}
	ram.parked = slices.Insert(slices.DeleteFunc(ram.parked, func(k string) bool { return k == key }), 0, l.key)
	place := func(key string) uint { return uint(slices.Index(ranking, key)) } // -1 becomes the largest
	slices.SortStableFunc(ram.parked, func(a, b string) int { return cmp.Compare(place(a), place(b)) })
	ram.parked = ram.parked[:min(len(ram.parked), slots)]
	l.version++
	p.world.warmups.remove(l)
	l.key = key
}

// announce reports a lane that is getting a new model, both now and once the model is loaded.
func (p *lanes) announce(l *lane) {
	if p.parks() {
		p.report(l)
		p.world.timers.schedule(l.loaded, 0, func() { p.report(l) })
	}
}

// report sends the scheduler a lane's parked models, unless the lane has closed.
func (p *lanes) report(l *lane) {
	if p.find(l.node, l.gpus) != l {
		return
	}
	ev := scheduler.Parked{
		Place:  gang.Member{Node: l.node.spec.ID, GPUs: l.gpus.Indexes()},
		Models: slices.Clone(l.ram.parked), Slots: p.world.scenario.ParkedModels,
	}
	if b := l.ram.background; b != nil {
		ev.Loading = b.key
	}
	p.world.queueEvents(ev)
}

// loadInBackground executes a Preload. It takes the model's whole load time, after any load in progress.
func (p *lanes) loadInBackground(d scheduler.Preload) error {
	if !p.parks() || p.world.nodes[d.Place.Node] == nil {
		return fmt.Errorf("the scheduler ordered a background load on node %s, which parks nothing", d.Place.Node)
	}
	w := p.world
	l := p.find(w.nodes[d.Place.Node], cluster.MaskOf(d.Place.GPUs))
	if l == nil {
		return nil // an earlier part of this decision closed it
	}
	ram := &l.ram
	model := gang.ModelOfLaneKey(d.Model)
	ram.parked = slices.DeleteFunc(ram.parked, func(key string) bool { return key == d.Evict })
	if !p.switches(l, d.Model) || slices.Contains(ram.parked, d.Model) || ram.background != nil || len(ram.parked) >= w.scenario.ParkedModels {
		return fmt.Errorf("the scheduler ordered an invalid background load of model %s on node %s", model, d.Place.Node)
	}
	load := &backgroundLoad{d.Model, max(w.now, l.loaded) + w.models[model].Load}
	ram.background = load
	w.timers.schedule(load.end, 0, func() {
		if ram.background == load {
			ram.parked = append(ram.parked, load.key)
			ram.background = nil
			p.report(l)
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
