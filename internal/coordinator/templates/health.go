package templates

import (
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// faultTTL is how long `gangd doctor` reports a fault, unless a lane of the template starts first.
const faultTTL = 15 * time.Minute

type templateFault struct {
	ganginfo.Condition
	until time.Time
}

// RecordFault records why Nomad did not start a lane of the template, for `gangd doctor`.
func (r *Registry) RecordFault(template, problem, remedy string) {
	maps.DeleteFunc(r.faults, func(_ string, old templateFault) bool { return r.step.Now().After(old.until) })
	condition := ganginfo.Condition{Where: "nomad", Problem: fmt.Sprintf("template %s: %s", template, problem), Remedy: remedy}
	r.faults[template] = templateFault{condition, r.step.Now().Add(faultTTL)}
}

// Conditions returns the faults that have not expired.
func (r *Registry) Conditions() (out []ganginfo.Condition) {
	for _, template := range step.SortedKeys(r.faults) {
		if r.step.Now().Before(r.faults[template].until) {
			out = append(out, r.faults[template].Condition)
		}
	}
	return out
}

// ClearFault clears a template's fault when one of its lanes is admitted.
func (r *Registry) ClearFault(template string) { delete(r.faults, template) }

// templateProbeInterval is the time between reads of an unavailable template.
const templateProbeInterval = 5 * time.Second

// templateHold keeps the gangs of an unusable template out of the engine, so that they
// neither reserve GPUs nor preempt. It is not stored: a new leader probes again.
type templateHold struct {
	why     string    // empty while the template is usable
	probeAt time.Time // zero if no probe is planned
	probing bool
}

func (h *templateHold) probeLater(now time.Time) {
	if h.probeAt.IsZero() {
		h.probeAt = now.Add(templateProbeInterval)
	}
}

// Unavailable formats the reason for a hold.
func Unavailable(name string, cause error) string {
	return "template " + name + " is unavailable: " + cause.Error()
}

// Problem returns why a template's gangs are held, or "".
func (r *Registry) Problem(name string) string {
	if tmpl := r.byName[name]; tmpl != nil {
		return tmpl.hold.why
	}
	return ""
}

// RecordVersion records a template's version. If the version is new, it schedules a probe, because Nomad also reports a
// stopped job as a new version.
func (r *Registry) RecordVersion(in msg.TemplateSeen) {
	if tmpl := r.byName[in.Name]; tmpl != nil && in.Version > tmpl.version {
		r.raiseVersion(tmpl, in.Version)
		tmpl.hold.probeAt = r.step.Now()
	}
}

// ProbeAll schedules a probe of every template, to rediscover the previous leader's holds.
func (r *Registry) ProbeAll() {
	for _, tmpl := range r.byName {
		tmpl.hold.probeAt = r.step.Now()
	}
}

// ProbeDue starts the probes that are due.
func (r *Registry) ProbeDue() {
	for _, name := range step.SortedKeys(r.byName) {
		if h := &r.byName[name].hold; !h.probing && !h.probeAt.IsZero() && !r.step.Now().Before(h.probeAt) {
			h.probing = true
			h.probeAt = time.Time{}
			r.step.AddAction(msg.ProbeTemplate{Name: name})
		}
	}
}

// Probing reports whether a probe of the template is planned or in progress.
func (r *Registry) Probing(name string) bool {
	tmpl := r.byName[name]
	return tmpl != nil && (tmpl.hold.probing || !tmpl.hold.probeAt.IsZero())
}

// HandleProbeResult applies the result of a probe. It reports whether a hold started or ended.
func (r *Registry) HandleProbeResult(in msg.TemplateProbed) (changed bool) {
	tmpl := r.byName[in.Name]
	if tmpl == nil {
		return false
	}
	tmpl.hold.probing = false
	if errors.Is(in.Err, msg.ErrTemplate) {
		return r.Hold(in.Name, Unavailable(in.Name, in.Err))
	} else if in.Err != nil {
		tmpl.hold.probeLater(r.step.Now())
		return false
	}
	tmpl.updateParking(Parking{
		Version: in.Version, Bytes: in.ParkBytes, NodeMemoryPercent: in.NodeMemoryPercent,
		memoryMiB: in.Need.MemoryMiB, memoryPerGPUMiB: in.NeedPerGPU.MemoryMiB,
	})
	changed = tmpl.hold.why != ""
	if changed {
		tmpl.hold.why = ""
		r.raiseVersion(tmpl, in.Version)
		r.step.Log("template is available again", "template", in.Name)
	}
	return changed
}

// Hold marks a template that is in use as unusable, and reports whether it was usable before.
func (r *Registry) Hold(name, why string) (began bool) {
	h := &r.byName[name].hold
	began = h.why == ""
	if began {
		r.step.Log("holding the gangs of an unavailable template", "template", name, "why", why)
	}
	h.why = step.Clip(why)
	h.probeLater(r.step.Now())
	return began
}
