package gang

import "cmp"

// Versions of a live gang's record. An agent that would run the gang incorrectly does not know its version, and refuses to lead.
const (
	// PipelineSchemaVersion marks an array element or a dependant.
	PipelineSchemaVersion = 2
	// jobSchemaVersion marks a gang with settings that release 3bb55ab6 would drop. That release's clients send none.
	jobSchemaVersion = 3
)

// RecordVersion returns the schema version that the gang's record has until it ends.
func (s *Spec) RecordVersion() int {
	o := cmp.Or(s.Overrides, &Overrides{})
	switch j := cmp.Or(o.Jobspec, &Jobspec{}); {
	case s.MembersPerNode > 1, s.EndWithMemberZero, len(o.Project) > 0, j.Interpolated, j.IndexFromArray, j.KillSignal != "":
		return jobSchemaVersion
	case s.InPipeline():
		return PipelineSchemaVersion
	}
	return SchemaVersion
}
