package lanes

import (
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

const (
	// probeWait limits how long a new lane waits for its template's parking settings. It then opens without growing.
	probeWait = 5 * time.Second
	// smallNodePercent is the part of a small node's memory that a lane takes. The rest is for the operating system.
	smallNodePercent = 90
)

// mayPark reports whether a lane that is opened for a gang can go on to serve other models.
func mayPark(spec *gang.Spec) bool {
	return spec.Model != "" && spec.Overrides == nil && spec.Reuse != gang.ReuseNever
}

// awaitsProbe reports whether a queued lane cannot be sized yet, because its template is still being read.
func (p *Pool) awaitsProbe(l queuedLane) bool {
	_, known := p.templates.Parking(l.rec.Template, l.rec.TemplateVersion)
	return !known && l.overrides == nil && p.templates.Probing(l.rec.Template) && p.step.Now().Before(l.probeBy)
}

// setSize sets the memory and parking budget of a lane that is about to be submitted to Nomad. A lane that an earlier
// leader has sized keeps its size, because Nomad may already have its job.
func (p *Pool) setSize(l *Lane) {
	g := p.gangOf(l)
	if g == nil || l.rec.ParkBytes != 0 || l.rec.ExtraMiB != 0 {
		return
	}
	p.fitMemoryToNode(l, g)
	p.applyParkBudget(l, g.Spec())
}

// fitMemoryToNode applies gangd_node_memory_percent. Only the memory for models changes, so the ranks keep what the
// template gives them.
//
// The engine counts only the gang's need. That is safe because only a lane with all of its node's GPUs takes more:
// any other lane on the node has to wait until this one is gone.
func (p *Pool) fitMemoryToNode(l *Lane, g Gang) {
	parking, _ := p.templates.Parking(l.rec.Template, l.rec.TemplateVersion)
	n := p.engine.Cluster().Node(l.rec.Node)
	if parking.Bytes == 0 || parking.NodeMemoryPercent == 0 || g.Spec().Overrides != nil || n == nil || n.Capacity.MemoryMiB == 0 {
		return
	}
	usableMiB := n.Remaining(cluster.Usable).MemoryMiB
	templateMiB := parking.TemplateMiB(len(l.rec.GPUs))
	wholeNode := len(l.rec.GPUs) == len(n.GPUs)
	admittedMiB := g.Spec().MemberNeed.MemoryMiB
	reduced := admittedMiB < templateMiB // admitted without park_memory, or before the template grew
	sizeMiB := templateMiB
	percent := 0
	switch {
	case reduced && (usableMiB < templateMiB || !wholeNode):
		sizeMiB = max(parking.RanksMiB(len(l.rec.GPUs)), admittedMiB)
		percent = smallNodePercent
	case mayPark(g.Spec()):
		percent = parking.NodeMemoryPercent
	}
	// An earlier leader may have submitted the lane's job without knowing the template's settings.
	if wholeNode && !l.inherited && g.PreviousFailure() != failure.LaneTooLarge {
		sizeMiB = max(sizeMiB, usableMiB*percent/100)
	}
	if sizeMiB != templateMiB {
		r := p.edit(l)
		r.TemplateVersion = parking.Version // the size is right only for this version
		r.ExtraMiB = sizeMiB - templateMiB
		r.Need.MemoryMiB = sizeMiB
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
