package lanes

import (
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// mayPark reports whether a lane that is opened for a gang can go on to serve other models.
func mayPark(spec *gang.Spec) bool {
	return spec.Model != "" && spec.Overrides == nil && spec.Reuse != gang.ReuseNever
}

// reserveExtraMemory raises a new lane's memory to its template's percentage of what other Nomad jobs leave on the
// node. All of the increase is for parked models, so the ranks keep what the template gives them.
//
// The engine counts only the template's memory. That is safe because only a lane with all of its node's GPUs grows:
// any other lane on the node has to wait until this one is gone.
func (p *Pool) reserveExtraMemory(l *Lane, spec *gang.Spec) {
	parking, _ := p.templates.Parking(l.rec.Template, l.rec.TemplateVersion)
	n := p.engine.Cluster().Node(l.rec.Node)
	if parking.Bytes == 0 || !mayPark(spec) || n == nil || len(l.rec.GPUs) < len(n.GPUs) {
		return
	}
	shareMiB := n.Remaining(cluster.Usable).MemoryMiB * parking.NodeMemoryPercent / 100
	if shareMiB > l.rec.Need.MemoryMiB {
		r := p.edit(l)
		r.ExtraMiB = shareMiB - r.Need.MemoryMiB
		r.Need.MemoryMiB = shareMiB
	}
}

// applyParkBudget sets a new lane's parking budget, once the park_memory of its template version is known.
func (p *Pool) applyParkBudget(l *Lane, spec *gang.Spec) {
	parking, known := p.templates.Parking(l.rec.Template, l.rec.TemplateVersion)
	bytes := parking.Bytes + int64(l.rec.ExtraMiB)<<20
	if known && bytes != l.rec.ParkBytes && mayPark(spec) {
		p.edit(l).ParkBytes = bytes
	}
}
