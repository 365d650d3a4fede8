package coordinator

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/feasibility"
)

// Template is what Nomad says of a template that will do.
type Template struct {
	// Version grows whenever the operator changes the template.
	Version uint64
	// Estimate is for gangs that give none of their own; 0 where it gives none.
	Estimate time.Duration
	// ReadyTimeout is how long the members of its gangs may take from the
	// decision until all are ready; 0 where it does not say.
	ReadyTimeout time.Duration
	// Need is what each member takes of its node beside GPUs.
	Need gang.Need
	// Requirements restrict its nodes.
	Requirements *feasibility.Requirements
	// Training is true if it requires gang.CapabilityTraining.
	Training bool
	// RunnerProtocol is true if its ranks speak the runner protocol.
	RunnerProtocol bool
	// Image is the OCI reference of the container that its ranks run in, or empty.
	Image string
	// Overrides is nil if gangs may override nothing.
	Overrides *gang.OverridePolicy
	// RunAsTenant is true if its ranks run as their tenant's Unix user.
	RunAsTenant bool
	// User is the task's, or empty.
	User string
	// ParkBytes is its park_memory, or 0.
	ParkBytes int64
}

// Fill gives a specification what its template says.
func (t Template) Fill(s *gang.Spec) {
	s.Estimate = cmp.Or(s.Estimate, t.Estimate)
	s.ReadyTimeout, s.MemberNeed, s.Training = t.ReadyTimeout, s.Overrides.Need(t.Need), t.Training
	s.RunAs = "" // only the core sets it
}

// Admit refuses a gang that sets what the template does not allow or would ignore.
func (t Template) Admit(s *gang.Spec) error {
	if t.RunnerProtocol && s.CheckpointOptions() != (gang.CheckpointOptions{}) {
		return gang.RefuseField("checkpoint", `signal, stop_signal, settle, layout and keep require a template with protocol = "none"; remove them`)
	}
	if o := s.Overrides; o != nil && o.MemoryMaxMiB > 0 && o.MemoryMaxMiB < s.MemberNeed.MemoryMiB {
		return gang.RefuseField("memory_max", "%dMiB is less than the template's memory of %dMiB; raise it, or set memory too", o.MemoryMaxMiB, s.MemberNeed.MemoryMiB)
	}
	inContainer := t.Image != "" || s.Overrides != nil && s.Overrides.Image != ""
	if s.Overrides != nil && s.Overrides.Jobspec.BindsHostPaths() && t.Image != "" { // other templates show the host anyway
		return gang.RefuseField(gang.FieldJobspec, "template %s keeps gangs in a container, so they cannot mount the host's paths: use a host volume", s.Template)
	}
	if err := cmp.Or(t.Overrides.Admit(s), s.Overrides.CheckDestinations(inContainer)); err != nil || !t.RunAsTenant {
		return err
	}
	return admitRunAs(s)
}

// ErrTemplateVersion is wrapped by errors of Nomad where a template is no
// longer to be had in the version that was ordered.
var ErrTemplateVersion = errors.New("template version changed")

// known is what the core keeps of a template.
type known struct {
	// version is 0 where it is not known.
	version uint64
	// gangs are of it, and have not ended.
	gangs int
	hold  templateHold
	park  parkBudget
}

// needTemplate notes that one more gang is of a template: as long as there is
// one, its version is kept. dropTemplate notes that one of them has ended.
func (t *gangTable) needTemplate(name string) {
	if t.templates[name] == nil {
		t.templates[name] = new(known)
	}
	t.templates[name].gangs++
}

func (t *gangTable) dropTemplate(name string) {
	if k := t.templates[name]; k != nil {
		if k.gangs--; k.gangs == 0 {
			delete(t.templates, name)
		}
	}
}

// seeTemplate notes the version of a template. All lanes of an attempt are
// opened from the one that is known when it begins; where none is known, each
// lane is made from what is the newest when it is opened. News of a submission
// and of Nomad's stream come on two ways, and versions only grow.
func (t *gangTable) seeTemplate(name string, version uint64) {
	if k := t.templates[name]; k != nil {
		k.version = max(k.version, version)
	}
}

// templateVersion returns the newest known version of a template, or 0.
func (t *gangTable) templateVersion(name string) uint64 {
	if k := t.templates[name]; k != nil {
		return k.version
	}
	return 0
}

// forgetTemplateVersion discards a version that Nomad no longer has.
func (t *gangTable) forgetTemplateVersion(name string, version uint64) {
	if k := t.templates[name]; k != nil && k.version == version {
		k.version = 0
	}
}

// templateChanged: the version of its template that a lane was to be opened
// from is gone, which is no fault of the gang nor of the node: it starts anew,
// whole, from another. The one that is gone is forgotten, lest it be tried
// again before Nomad tells of the next.
func (c *Core) templateChanged(g *entry, l *lane, err error) {
	c.gangs.forgetTemplateVersion(l.rec.Template, l.rec.TemplateVersion)
	c.fail(g, failure.TemplateChanged, fmt.Sprintf("template %s changed while lanes were opening: %v", l.rec.Template, err), nil)
}

// invalid: a node could do nothing with a lane's template. One node alone may be the reason: its
// plugin is of another version, or it lacks a value or a program that the template names. Where two
// of them fail, no third would do, and each further try could stop others: the gang fails. So it does
// if a later attempt fails on the same node, to which it returns only if it has no other.
func (c *Core) invalid(l *lane, what, why string) {
	g := c.gangs.ofRun(l.laneRun())
	if g == nil {
		return
	}
	if g.firstInvalid.attempt == 0 {
		g.firstInvalid = invalidStart{l.rec.Node, g.rec.Attempt}
	}
	if g.firstInvalid == (invalidStart{l.rec.Node, g.rec.Attempt}) || c.gangs.active(l.laneRun()) == nil {
		return
	}
	who := "two nodes"
	if g.firstInvalid.node == l.rec.Node {
		who = fmt.Sprintf("in two attempts, node %s", c.nodes.Name(l.rec.Node))
	}
	c.fail(g, failure.TemplateBroken, fmt.Sprintf("template %s: %s %s: %s", g.rec.Template, who, what, why), l)
}

// invalidStart is where and when a node could not start a gang's template.
type invalidStart struct {
	node    string
	attempt int
}

// readyTimeout is how long a gang's members may take from the decision until
// all are ready.
func (c *Core) readyTimeout(g *entry) time.Duration {
	return cmp.Or(g.spec.ReadyTimeout, c.cfg.ReadyTimeout)
}

// whoseTimeout says where that is written.
func (g *entry) whoseTimeout() string {
	if g.spec.ReadyTimeout > 0 {
		return fmt.Sprintf("ready_timeout in the config of template %s", g.rec.Template)
	}
	return "start.ready_timeout in the agent configuration, or set ready_timeout in the template's config"
}

// ErrTemplate is wrapped by errors of Nomad that a template is to blame for.
var ErrTemplate = errors.New("invalid template")
