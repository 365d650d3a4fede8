package coordinator

import (
	"errors"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// templateProbeInterval is the time between reads of an unavailable template.
const templateProbeInterval = 5 * time.Second

// ProbeTemplate reads and validates a template. It is answered with TemplateProbed.
type ProbeTemplate struct{ Name string }

// TemplateProbed has a template's version, or an error that wraps ErrTemplate if it is unusable.
type TemplateProbed struct {
	Name      string
	Version   uint64
	ParkBytes int64
	Err       error
}

func (ProbeTemplate) action() {}
func (TemplateProbed) input() {}

// templateHold keeps the gangs of an unusable template out of the engine, so that they
// neither reserve GPUs nor preempt. It is not stored: a new leader probes again.
type templateHold struct {
	why     string    // empty while the template is usable
	probeAt time.Time // zero if no probe is planned
	probing bool
}

// templateProblem returns why a template's gangs are held, or "".
func (t *gangTable) templateProblem(name string) string {
	if k := t.templates[name]; k != nil {
		return k.hold.why
	}
	return ""
}

// templateSeen plans a probe after each change, because Nomad reports a stop as a new version.
func (q *gangQueue) templateSeen(in TemplateSeen) {
	if k := q.gangs.templates[in.Name]; k != nil && in.Version > k.version {
		k.hold.probeAt = q.now
	}
	q.gangs.seeTemplate(in.Name, in.Version)
}

// probeAllTemplates finds the holds of the previous term.
func (q *gangQueue) probeAllTemplates() {
	for _, k := range q.gangs.templates {
		k.hold.probeAt = q.now
	}
}

func (q *gangQueue) probeDueTemplates() {
	for _, name := range sortedIDs(q.gangs.templates) {
		if h := &q.gangs.templates[name].hold; !h.probing && !h.probeAt.IsZero() && !q.now.Before(h.probeAt) {
			h.probing, h.probeAt = true, zeroTime
			q.act(ProbeTemplate{name})
		}
	}
}

func (h *templateHold) probeLater(now time.Time) {
	if h.probeAt.IsZero() {
		h.probeAt = now.Add(templateProbeInterval)
	}
}

func (q *gangQueue) templateProbed(in TemplateProbed) {
	k := q.gangs.templates[in.Name]
	if k == nil {
		return
	}
	k.hold.probing = false
	if in.Err == nil {
		q.gangs.seeParkBudget(in.Name, parkBudget{in.Version, in.ParkBytes})
	}
	switch {
	case errors.Is(in.Err, ErrTemplate):
		q.holdTemplate(in.Name, templateUnavailable(in.Name, in.Err))
	case in.Err != nil:
		k.hold.probeLater(q.now)
	case k.hold.why != "":
		k.hold.why = ""
		q.gangs.seeTemplate(in.Name, in.Version)
		q.note("template is available again", "template", in.Name)
		q.eachQueued(in.Name, func(g *entry) {
			if !g.inEngine && !q.now.Before(g.notBefore) {
				q.enqueue(g)
			}
		})
	}
}

func templateUnavailable(name string, cause error) string {
	return "template " + name + " is unavailable: " + cause.Error()
}

func (q *gangQueue) holdTemplate(name, why string) {
	h := &q.gangs.templates[name].hold
	if h.why == "" {
		q.note("holding the gangs of an unavailable template", "template", name, "why", why)
		q.eachQueued(name, q.dequeue)
	}
	h.why = clip(why)
	h.probeLater(q.now)
}

// eachQueued changes the queued gangs of a template, and notifies their watchers.
func (q *gangQueue) eachQueued(template string, change func(*entry)) {
	for _, g := range q.gangs.all() {
		if g.rec.State == gang.Queued && g.rec.Template == template {
			change(g)
			q.act(Changed{g.rec.ID})
		}
	}
}
