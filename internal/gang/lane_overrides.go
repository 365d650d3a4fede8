package gang

// Overrides that change the lane's Nomad job or its container, rather than the command.
const (
	OverrideImage       = "image"
	OverrideCPU         = "cpu" // also governs cores
	OverrideMemory      = "memory"
	OverrideProcesses   = "processes"
	OverrideConstraints = "constraints"
	OverrideVolumes     = "volumes"
	OverridePorts       = "ports"
)

// OverrideNames are the values that a template's allow_overrides can list.
var OverrideNames = []string{
	OverrideCommand, OverrideArgs, OverrideEnv, OverrideFiles,
	OverrideImage, OverrideCPU, OverrideMemory, OverrideProcesses, OverrideConstraints, OverrideVolumes, OverridePorts,
}

// Constraint restricts a gang's nodes, like a constraint block of a Nomad job.
type Constraint struct {
	Attribute string `json:"attribute"`
	Operator  string `json:"operator,omitempty"`
	Value     string `json:"value,omitempty"`
}

// Volume mounts one of Nomad's host volumes.
type Volume struct {
	Source      string `json:"source"`
	Destination string `json:"destination"`
	ReadOnly    bool   `json:"read_only,omitempty"`
}
