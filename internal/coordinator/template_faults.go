package coordinator

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/gang"
)

const (
	// variableGrace is how long a lane may lack a Nomad variable after its client has reported
	// that. Nomad reports a denied, an absent and a slow read alike.
	variableGrace = 10 * time.Second
	// templateFaultTTL is how long the doctor reports a fault that nothing has disproved.
	templateFaultTTL = 15 * time.Minute

	variableRemedy = `lanes lack the template's workload identity: use the path nomad/jobs, or grant the path with "nomad acl policy apply -namespace"; see docs/operate/templates.md#secrets`
)

// ErrTemplateDenied is an ErrTemplate that only an attempt to open a lane reveals.
var ErrTemplateDenied = fmt.Errorf("%w: permission denied", ErrTemplate)

// ErrGangDenied means that Nomad denies what a gang adds to its template.
var ErrGangDenied = errors.New("permission denied for the gang's overrides")

// templateFaults has the last reason why Nomad did not start a lane, by template.
// An admitted lane clears it.
type templateFaults map[string]templateFault

type templateFault struct {
	gang.Condition
	until time.Time
}

func (f templateFaults) record(now time.Time, template, problem, remedy string) {
	maps.DeleteFunc(f, func(_ string, old templateFault) bool { return now.After(old.until) })
	condition := gang.Condition{Where: "nomad", Problem: fmt.Sprintf("template %s: %s", template, problem), Remedy: remedy}
	f[template] = templateFault{condition, now.Add(templateFaultTTL)}
}

func (f templateFaults) conditions(now time.Time) (out []gang.Condition) {
	for _, template := range sortedIDs(f) {
		if now.Before(f[template].until) {
			out = append(out, f[template].Condition)
		}
	}
	return out
}

// notPlaced ends an attempt for which Nomad has found no place. The node backs off only
// if the lanes of other templates would fare no better.
func (c *Core) notPlaced(l *lane) {
	why := fmt.Sprintf("Nomad could not place the allocation on %s: %s", c.nodes.Name(l.rec.Node), l.blockedWhy)
	kind, g := failure.NodeFull, c.gangs.ofRun(l.laneRun())
	if port := c.takenPort(l); port != "" {
		kind, why = c.portFailure(g, l, port)
	} else if g != nil && g.spec.Overrides.ChangesAllocation() {
		kind = failure.NodeUnfit
	} else if l.mismatch {
		kind = failure.TemplateMismatch
		c.templateFaults.record(c.now, l.rec.Template, why, "correct the template, or add a constraint that selects suitable nodes")
	} else {
		c.noRoomOn(l.rec.Node, l.blockedWhy)
	}
	if g := c.gangs.active(l.laneRun()); g != nil {
		c.fail(g, kind, why, l)
	}
}

// variableWait is a lane's wait for a Nomad variable that a template block reads.
type variableWait struct {
	path  string
	until time.Time
}

func (w *variableWait) observe(path string, now time.Time) {
	if path != w.path {
		*w = variableWait{path, now.Add(variableGrace)}
	}
}

func (l *lane) lacksVariable(now time.Time) bool {
	return l.variable.path != "" && l.rec.State == gang.LaneOpening && l.rec.Allocation == "" && now.After(l.variable.until)
}

// variableUnreadable fails a gang long before its ready_timeout, unless another lane shows
// that the same template can start.
func (c *Core) variableUnreadable(l *lane) {
	problem := fmt.Sprintf("Nomad variable %s is missing or access is denied", l.variable.path)
	l.variable.until = c.now.Add(variableGrace)
	g := c.gangs.active(l.laneRun())
	if g == nil || slices.ContainsFunc(c.lanes.all(), func(o *lane) bool {
		return o.rec.Allocation != "" && o.rec.Template == l.rec.Template && o.rec.TemplateVersion == l.rec.TemplateVersion
	}) {
		return
	}
	c.templateFaults.record(c.now, l.rec.Template, problem, variableRemedy)
	c.fail(g, failure.TemplateBroken, problem+"; "+variableRemedy, l)
}
