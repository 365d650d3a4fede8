package gang

import (
	"cmp"
	"slices"
)

// Versions of a live gang's record. An agent that would run the gang incorrectly does not know its version, and refuses to lead.
const (
	// PipelineSchemaVersion marks an array element or a dependant.
	PipelineSchemaVersion = 2
	// jobSchemaVersion marks a gang with settings that release 3bb55ab6 would drop, or send to a node that ignores them.
	jobSchemaVersion = 3
)

// RecordVersion returns the schema version that the gang's record has until it ends.
func (s *Spec) RecordVersion() int {
	o := cmp.Or(s.Overrides, &Overrides{})
	added := Capabilities{CapabilityJobspecRuntime, CapabilityMounts, CapabilityShapes, CapabilityProject, CapabilitySaveNumbers, CapabilityContainers}
	hasMode := func(v Volume) bool { return v.AccessMode != "" || v.AttachmentMode != "" }
	switch j := cmp.Or(o.Jobspec, &Jobspec{}); {
	case slices.ContainsFunc(s.RequiredCapabilities(), added.Has),
		s.MembersPerNode > 1, j.Chroot, j.KillTimeoutMillis > 0, slices.ContainsFunc(o.Volumes, hasMode):
		return jobSchemaVersion
	case s.InPipeline():
		return PipelineSchemaVersion
	}
	return SchemaVersion
}
