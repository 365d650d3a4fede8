package view

import (
	"slices"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
)

// parkingByNode returns the lanes that can switch models, keyed by node ID. Each node's lanes are sorted by their GPUs.
func (v *Reader) parkingByNode() map[string][]client.LaneParking {
	out := make(map[string][]client.LaneParking)
	for _, l := range v.src.Lanes.All() {
		if p := l.ParkingReport(); p != nil {
			out[l.Node()] = append(out[l.Node()], client.LaneParking{
				Lane: string(l.ID()), GPUs: slices.Clone(l.GPUs()), Active: l.Model(), Parked: parkedModels(p.Models),
				ActiveBytes: p.ActiveBytes, UsedBytes: p.UsedBytes(), BudgetBytes: p.BudgetBytes, Switching: l.SwitchingModel(),
			})
		}
	}
	for _, lanes := range out {
		slices.SortStableFunc(lanes, func(a, b client.LaneParking) int { return slices.Compare(a.GPUs, b.GPUs) })
	}
	return out
}

// parkingSummary totals the parked models of all lanes. It returns nil if no lane can switch models.
func (v *Reader) parkingSummary() *client.ParkingSummary {
	var out client.ParkingSummary
	models := make(map[string]*client.ModelParking)
	for _, l := range v.src.Lanes.All() {
		p := l.ParkingReport()
		if p == nil {
			continue
		}
		out.Lanes++
		out.UsedBytes += p.UsedBytes()
		out.BudgetBytes += p.BudgetBytes
		active := ensureEntry(models, l.Model())
		active.ActiveLanes++
		active.Bytes += p.ActiveBytes
		for _, m := range p.Models {
			row := ensureEntry(models, m.Model)
			row.Bytes += m.Bytes
			if m.Loading {
				row.LoadingLanes++
			} else {
				row.ParkedLanes++
			}
		}
	}
	if out.Lanes == 0 {
		return nil
	}
	for _, name := range step.SortedKeys(models) {
		models[name].Model = name
		out.Models = append(out.Models, *models[name])
	}
	return &out
}

// locateModel returns where a gang's model is loaded, parked or cached, or nil if there is nothing to report, as for
// a plain command. It counts only lanes that the gang could use, so it reveals nothing about other tenants' private
// lanes.
func (v *Reader) locateModel(spec *gang.Spec) *client.ModelLocation {
	key := spec.LaneKey()
	out := client.ModelLocation{Model: spec.Model, LoadMillis: v.src.Engine.Load(spec.LoadKey()).Milliseconds()}
	reuses := spec.Overrides == nil && spec.Reuse != gang.ReuseNever
	for _, l := range v.src.Lanes.All() {
		switch {
		case !reuses || l.Reuse() == gang.ReuseNever || l.LaneKeyOf(spec.Model) != key || !hasMembersOf(spec, len(l.GPUs())):
		case l.Model() == spec.Model && l.Loaded():
			out.ActiveLanes++
		case l.HasParked(spec.Model):
			out.ParkedLanes++
			out.WakeMillis = v.src.Engine.WakeTime(spec.LoadKey()).Milliseconds()
		}
	}
	for _, pin := range spec.Pins {
		if pin.Kind == gang.PinModel {
			out.DiskNodes = new(v.src.Caches.ReadyNodes(pin.Digest))
		}
	}
	if out == (client.ModelLocation{Model: spec.Model}) {
		return nil
	}
	return &out
}

// hasMembersOf reports whether the gang, at any of its sizes, has members with this number of GPUs.
func hasMembersOf(spec *gang.Spec, gpus int) bool {
	return spec.GPUsPerNode == gpus || slices.ContainsFunc(spec.Elastic, func(size gang.Size) bool { return min(size.GPUs, spec.GPUsPerNode) == gpus })
}

func parkedModels(models []gang.ParkedModel) (out []client.ParkedModel) {
	for _, m := range models {
		out = append(out, client.ParkedModel(m))
	}
	return out
}
