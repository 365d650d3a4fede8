package msg

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/feasibility"
)

// Template describes a valid template in Nomad.
type Template struct {
	// Version grows whenever the operator changes the template.
	Version uint64
	// Estimate is the default run time estimate of the template's gangs, or 0.
	Estimate time.Duration
	// ReadyTimeout limits the time from the decision until all members are ready; 0 if unset.
	ReadyTimeout time.Duration
	// Need is each member's resources other than GPUs.
	Need gang.Need
	// NeedPerGPU is the minimum resources for each of a member's GPUs. It raises Need for large members.
	NeedPerGPU gang.Need
	// Requirements restrict the nodes on which the template's lanes can run.
	Requirements *feasibility.Requirements
	// RunnerProtocol is true if the ranks speak the runner protocol.
	RunnerProtocol bool
	// Image is the OCI reference of the container that the ranks run in, or empty.
	Image string
	// Launcher is true if the command is started through a launcher program that the operator supplies.
	Launcher bool
	// Overrides is nil if gangs may override nothing.
	Overrides *gang.OverridePolicy
	// StaticPorts is true if the template reserves a port number, so that a node can have only one of its lanes.
	StaticPorts bool
	// RunAsTenant is true if the ranks run as their tenant's Unix user.
	RunAsTenant bool
	// RunAsService is true if the ranks run as gangd's service user.
	RunAsService bool
	// Isolation is the isolation that a node's kernel must support to run the template.
	Isolation gang.Isolation
	// User is the Nomad task's user, or empty.
	User string
	// ParkBytes is the template's park_memory, or 0.
	ParkBytes int64
	// NodeMemoryPercent is the template's gangd_node_memory_percent, or 0.
	NodeMemoryPercent int
	// PrivateNetwork is true if members cannot reach each other.
	PrivateNetwork bool
	// LoadTogether is the template's load_together.
	LoadTogether bool
	// MaxGPUs is the template's gangd_max_gpus, or 0.
	MaxGPUs int
}

// Fill copies the template's settings and defaults into a specification.
func (t Template) Fill(s *gang.Spec) {
	s.LearnEstimate(t.Estimate)
	s.ReadyTimeout = t.ReadyTimeout
	s.MemberNeed = t.MemberNeed(s)

	// Only admission sets these fields.
	s.RunAs = ""
	s.SubordinateIDs = 0
	s.Profile = ""

	s.LoadTogether = t.LoadTogether
	if t.LoadTogether && s.Video != "" {
		s.Elastic = nil // a smaller size would have to load the model again
	}
}

// MemberNeed returns the CPU and memory of a gang's members. It is a lower bound until GPUsPerNode is set.
func (t Template) MemberNeed(s *gang.Spec) gang.Need {
	return s.Overrides.Need(s.Overrides.ScaleNeed(t.Need, t.NeedPerGPU, s.GPUsPerNode))
}

// Admit refuses a gang with settings that the template does not allow or would ignore.
func (t Template) Admit(s *gang.Spec) error {
	if t.RunnerProtocol && s.CheckpointOptions() != (gang.CheckpointOptions{}) {
		return gang.RefuseField("checkpoint", `signal, stop_signal, settle, layout and keep require a template with protocol = "none"; remove them`)
	}
	if err := s.Overrides.ValidateForRunner(); err != nil && t.RunnerProtocol {
		return err
	}
	if t.LoadTogether && len(s.Elastic) > 0 {
		return gang.RefuseField("elastic", "template %s has load_together = true, which loads the model for one size; remove elastic", s.Template)
	}
	if !t.RunnerProtocol && len(s.Inputs) > 0 {
		return gang.RefuseField("template", `input images require the runner protocol, but template %s has protocol = "none"`, s.Template)
	}
	if o := s.Overrides; o != nil && o.MemoryMaxMiB > 0 && o.MemoryMaxMiB < s.MemberNeed.MemoryMiB {
		return gang.RefuseField("memory_max", "%dMiB is less than the template's memory of %dMiB; raise it, or set memory too", o.MemoryMaxMiB, s.MemberNeed.MemoryMiB)
	}
	if s.Overrides != nil && s.Overrides.Jobspec.BindsHostPaths() && t.Image != "" { // without an image, the ranks see the host's paths anyway
		return gang.RefuseField(gang.FieldJobspec, "template %s keeps gangs in a container, so they cannot mount the host's paths: use a host volume", s.Template)
	}
	if err := cmp.Or(t.Overrides.Admit(s, !t.RunnerProtocol), t.admitLauncher(s.Overrides), t.admitShape(s)); err != nil || !t.RunAsTenant {
		return err
	}
	return admitRunAs(s)
}

// AdmitSize refuses a gang that the template cannot run at one of its sizes.
func (t Template) AdmitSize(s *gang.Spec, perNode int) error {
	if err := t.admitGPUs("gpus", s.GPUs, s, perNode); err != nil || len(s.Elastic) == 0 {
		return err
	}
	return t.admitGPUs("elastic", s.Elastic[len(s.Elastic)-1].GPUs, s, perNode)
}

func (t Template) admitGPUs(field string, gpus int, s *gang.Spec, perNode int) error {
	if t.MaxGPUs > 0 && gpus > t.MaxGPUs {
		return gang.RefuseField(field, "%d GPUs exceed the %d that template %s can use (gangd_max_gpus)", gpus, t.MaxGPUs, s.Template)
	}
	if t.PrivateNetwork && gpus > perNode {
		return gang.RefuseField(field, "%d GPUs need several members, but template %s has private_network = true, which allows only one; use at most %d GPUs", gpus, s.Template, perNode)
	}
	return nil
}

// admitLauncher refuses directories and mounts that a launcher would not pass on.
func (t Template) admitLauncher(o *gang.Overrides) error {
	const reason = "cannot be used with a template that has a launcher"
	switch {
	case !t.Launcher || o == nil:
	case len(o.Project) > 0:
		return gang.RefuseField(gang.FieldProject, reason+"; use files")
	case o.Setup != "":
		return gang.RefuseField(gang.FieldSetup, reason+"; run it at the start of the command")
	case o.WorkDir != "":
		return gang.RefuseField(gang.FieldWorkDir, reason+"; change the directory in the command")
	case len(o.Destinations()) > 0:
		return gang.RefuseField(gang.OverrideVolumes, "a destination "+reason+"; use %s", gang.VolumePath(o.Destinations()[0].Source))
	}
	return nil
}

// admitShape checks members_per_node and end_with_member_0.
func (t Template) admitShape(s *gang.Spec) error {
	switch {
	case t.RunnerProtocol && s.EndWithMemberZero:
		return gang.RefuseField("end_with_member_0", `requires a template with protocol = "none"; remove it`)
	case t.StaticPorts && s.Sharing() > 1:
		return gang.RefuseField(gang.FieldMembersPerNode, "template %s has a static port, so members cannot share a node; remove it", s.Template)
	case t.StaticPorts && s.MayShareNodes():
		s.MembersPerNode = 1
	case s.Sharing() > 1:
		s.Reuse = gang.ReuseNever // the scheduler can reuse only one warm lane on each node
	}
	return nil
}

// admitRunAs checks a gang whose template runs as the tenant's user, and restricts the reuse of its lanes to its tenant.
func admitRunAs(s *gang.Spec) error {
	if s.Video != "" {
		return gang.RefuseField("template", `a video model's template needs one service user; an operator must remove its run_as = "tenant"`)
	}
	if s.Reuse != gang.ReuseNever {
		s.Reuse = gang.ReuseTenant
	}
	return nil
}

// TemplateSeen reports a template's version, whether or not a gang uses it. It is sent on each change,
// and for all templates at startup and after Nomad's event stream was lost.
type TemplateSeen struct {
	Name    string
	Version uint64
}

// TemplatePlacement describes where the members of one version of a template can run.
type TemplatePlacement struct {
	Name         string
	Version      uint64
	Need         gang.Need
	NeedPerGPU   gang.Need
	Requirements feasibility.Requirements
}

// ProbeTemplate reads and validates a template. The response is TemplateProbed.
type ProbeTemplate struct{ Name string }

// TemplateProbed holds a template's version, or an error that wraps ErrTemplate if the template is unusable.
type TemplateProbed struct {
	Name              string
	Version           uint64
	Need, NeedPerGPU  gang.Need
	ParkBytes         int64
	NodeMemoryPercent int
	Err               error
}

// ErrTemplate is wrapped by Nomad errors that the template caused.
var ErrTemplate = errors.New("invalid template")

// ErrTemplateMissing means that the template's job does not exist, or was stopped. It wraps ErrTemplate.
var ErrTemplateMissing = fmt.Errorf("%w: not registered", ErrTemplate)

// ErrTemplateVersion means that Nomad no longer has the requested version of a template.
var ErrTemplateVersion = errors.New("template version changed")

// ErrTemplateDenied means that Nomad denied permission for the template's job. It wraps ErrTemplate. Only an attempt
// to open a lane reveals it.
var ErrTemplateDenied = fmt.Errorf("%w: permission denied", ErrTemplate)

// ErrGangDenied means that Nomad denied permission for a gang's overrides of its template.
var ErrGangDenied = errors.New("permission denied for the gang's overrides")

func (TemplateSeen) input()      {}
func (TemplateProbed) input()    {}
func (TemplatePlacement) input() {}
func (ProbeTemplate) action()    {}
