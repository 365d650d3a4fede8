// Package gpulist defines the output of `gangd-device list-gpus`. `gangd dev` runs that program to list the host's
// GPUs, because NVML needs cgo, and gangd can be built without cgo.
package gpulist

// Argument makes gangd-device print a List as JSON. If it finds no GPU, it prints why on stderr and exits with 1.
const Argument = "list-gpus"

// List describes a host's GPUs at one moment.
type List struct {
	DriverVersion string `json:"driver_version"`
	// GPUs is ordered by index.
	GPUs []GPU `json:"gpus"`
}

// GPU describes one GPU. It can run a gang if Fault and ForeignUse are both empty. Both messages include the remedy.
type GPU struct {
	Index      int    `json:"index"`
	Model      string `json:"model"`
	Fault      string `json:"fault,omitempty"`
	ForeignUse string `json:"foreign_use,omitempty"`
}
