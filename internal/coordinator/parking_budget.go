package coordinator

import "github.com/gangd/gangd/internal/gang"

// parkBudget is the park_memory of one version of a template. It is not part of a gang's
// specification, because it must match the memory of the version that a lane is opened from.
type parkBudget struct {
	version uint64
	bytes   int64
}

func (t *gangTable) seeParkBudget(template string, b parkBudget) {
	if k := t.templates[template]; k != nil && b.version >= k.park.version {
		k.park = b
	}
}

// setParkBudget gives a new lane its budget, once that of its template version is known.
func (p *lanePool) setParkBudget(l *lane, g *entry) {
	k := p.gangs.templates[l.rec.Template]
	switch {
	case g.spec.Model == "" || g.spec.Overrides != nil || g.spec.Reuse == gang.ReuseNever:
	case k != nil && k.park.version == l.rec.TemplateVersion && k.park.bytes != l.rec.ParkBytes:
		l.rec.ParkBytes = k.park.bytes
		p.touch(l)
	}
}
