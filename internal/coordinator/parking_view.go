package coordinator

import (
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

// shownParking returns the lane's report, or nil if it cannot switch models or is ending.
func (l *lane) shownParking() *gang.Parking {
	if s := l.rec.State; s != gang.LaneOpening && s != gang.LaneIdle && s != gang.LaneBusy {
		return nil
	}
	return l.parking.report
}

// hasParked reports whether a model is ready to be woken in the lane.
func (l *lane) hasParked(model string) bool {
	p := l.shownParking()
	return p != nil && slices.ContainsFunc(p.Models, func(m gang.ParkedModel) bool { return m.Model == model && !m.Loading })
}

// hasParkedVersion is hasParked for a version of any name.
func (l *lane) hasParkedVersion(digest string) bool {
	p := l.shownParking()
	return p != nil && slices.ContainsFunc(p.Models, func(m gang.ParkedModel) bool {
		_, version := gang.SplitModel(m.Model)
		return version != "" && strings.HasPrefix(digest, version) && !m.Loading
	})
}

// parkingByNode lists the lanes that can switch models, by node ID and in the order of their GPUs.
func (v View) parkingByNode() map[string][]gang.LaneParking {
	out := make(map[string][]gang.LaneParking)
	for _, l := range v.core.lanes.all() {
		if p := l.shownParking(); p != nil {
			out[l.rec.Node] = append(out[l.rec.Node], gang.LaneParking{
				Lane: l.rec.ID, GPUs: slices.Clone(l.rec.GPUs), Active: l.rec.Model, Parked: slices.Clone(p.Models),
				ActiveBytes: p.ActiveBytes, UsedBytes: p.UsedBytes(), BudgetBytes: p.BudgetBytes, Switching: l.switching(),
			})
		}
	}
	for _, lanes := range out {
		slices.SortStableFunc(lanes, func(a, b gang.LaneParking) int { return slices.Compare(a.GPUs, b.GPUs) })
	}
	return out
}

// parkingSummary returns nil if no lane can switch models.
func (v View) parkingSummary() *gang.ParkingSummary {
	var out gang.ParkingSummary
	models := make(map[string]*gang.ModelParking)
	for _, l := range v.core.lanes.all() {
		p := l.shownParking()
		if p == nil {
			continue
		}
		out.Lanes++
		out.UsedBytes += p.UsedBytes()
		out.BudgetBytes += p.BudgetBytes
		active := tallyOf(models, l.rec.Model)
		active.ActiveLanes++
		active.Bytes += p.ActiveBytes
		for _, m := range p.Models {
			row := tallyOf(models, m.Model)
			if row.Bytes += m.Bytes; m.Loading {
				row.LoadingLanes++
			} else {
				row.ParkedLanes++
			}
		}
	}
	if out.Lanes == 0 {
		return nil
	}
	for _, name := range sortedIDs(models) {
		models[name].Model = name
		out.Models = append(out.Models, *models[name])
	}
	return &out
}

// locateModel returns nil if there is nothing to say, as for a plain command. It counts only lanes that
// the gang could use, so it reveals nothing about those that other tenants keep to themselves.
func (v View) locateModel(spec *gang.Spec) *gang.ModelLocation {
	c, key := v.core, spec.LaneKey()
	out := gang.ModelLocation{Model: spec.Model, LoadMillis: c.engine.Load(spec.LoadKey()).Milliseconds()}
	reuses := spec.Overrides == nil && spec.Reuse != gang.ReuseNever
	for _, l := range c.lanes.all() {
		switch {
		case !reuses || l.rec.Reuse == gang.ReuseNever || l.rec.LaneKeyOf(spec.Model) != key || !hasMembersOf(spec, len(l.rec.GPUs)):
		case l.rec.Model == spec.Model && l.loaded():
			out.ActiveLanes++
		case l.hasParked(spec.Model):
			out.ParkedLanes++
			out.WakeMillis = c.engine.Wake(spec.LoadKey()).Milliseconds()
		}
	}
	for _, pin := range spec.Pins {
		if pin.Kind == gang.PinModel {
			out.DiskNodes = new(c.caches.Tree().Summarize(pin.Digest).Ready)
		}
	}
	if out == (gang.ModelLocation{Model: spec.Model}) {
		return nil
	}
	return &out
}

// loaded reports whether the lane has its model on its GPUs.
func (l *lane) loaded() bool {
	return l.rec.State == gang.LaneBusy || l.rec.State == gang.LaneIdle && l.reached >= partReady && !l.switching()
}

// hasMembersOf reports whether the gang, at any of its sizes, has members of so many GPUs.
func hasMembersOf(spec *gang.Spec, gpus int) bool {
	return spec.GPUsPerNode == gpus || slices.ContainsFunc(spec.Elastic, func(z gang.Size) bool { return min(z.GPUs, spec.GPUsPerNode) == gpus })
}
