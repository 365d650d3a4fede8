package check

import (
	"fmt"
	"time"
)

// Report is the result of a check. It holds names, addresses, versions and measurements, but no
// credentials, environment or logs.
type Report struct {
	Time time.Time `json:"time"`
	// Gangd is the version of the command.
	Gangd  string `json:"gangd"`
	Passed bool   `json:"passed"`
	// Error is the reason why the check ended early. The other fields then hold the results so far.
	Error    string    `json:"error,omitempty"`
	Findings []Finding `json:"findings"`
	// Notes describe what the check could not determine. They do not fail the check.
	Notes   []string  `json:"notes,omitempty"`
	Skipped []Skipped `json:"skipped,omitempty"`
	Nodes   []*Node   `json:"nodes"`
	Pairs   []*Pair   `json:"pairs"`
	// Inventory has all selected nodes, including those on which no test ran.
	Inventory []Host `json:"inventory,omitempty"`
}

// Host is the information that gangd has about a node without running a test.
type Host struct {
	Name       string       `json:"name"`
	State      string       `json:"state"`
	Datacenter string       `json:"datacenter,omitempty"`
	Domains    []string     `json:"domains,omitempty"`
	Versions   HostVersions `json:"versions"`
	CPUMHz     int          `json:"cpu_mhz,omitempty"`
	MemoryMiB  int          `json:"memory_mib,omitempty"`
	GPUs       []HostGPU    `json:"gpus"`
}

// HostVersions holds the versions of gangd's driver plugin, Nomad, Linux and the NVIDIA driver.
type HostVersions struct {
	Plugin string `json:"plugin,omitempty"`
	Nomad  string `json:"nomad,omitempty"`
	Kernel string `json:"kernel,omitempty"`
	Driver string `json:"driver,omitempty"`
}

// HostGPU is a GPU and its place in its node.
type HostGPU struct {
	Index     int    `json:"index"`
	UUID      string `json:"uuid"`
	Model     string `json:"model"`
	MemoryMiB int    `json:"memory_mib"`
	// Island is the same for GPUs that are connected by NVLink.
	Island int `json:"nvlink_island"`
	// NUMA is -1 if it is unknown.
	NUMA    int  `json:"numa_node"`
	Healthy bool `json:"healthy"`
}

// Finding is a problem and its remedy.
type Finding struct {
	// Test is a key of remedies.
	Test  string   `json:"test"`
	Nodes []string `json:"nodes"`
	// GPUs are UUIDs. They are omitted unless the problem affects specific GPUs.
	GPUs    []string `json:"gpus,omitempty"`
	Problem string   `json:"problem"`
	Remedy  string   `json:"remedy"`
}

// Skipped is a node, or some of its GPUs, that the check leaves out.
type Skipped struct {
	Node   string `json:"node"`
	Reason string `json:"reason"`
	// Fails is set if skipping the node or GPUs fails the check.
	Fails bool `json:"fails,omitempty"`
}

// Status is the verdict of one test. It is empty if the test was not run.
type Status string

// The values of Status.
const (
	OK     Status = "ok"
	Slow   Status = "slow"
	Failed Status = "failed"
)

// Failure is the reason why a test failed or was not run.
type Failure struct {
	// Test is a key of remedies.
	Test    string `json:"test"`
	Message string `json:"message"`
}

// Node is a node to check, with its results.
type Node struct {
	Name    string   `json:"name"`
	Fabric  string   `json:"fabric,omitempty"`
	Domains []string `json:"domains,omitempty"`
	Model   string   `json:"gpu_model"`
	Plugin  string   `json:"plugin_version,omitempty"`
	GPUs    []GPU    `json:"gpus"`

	// Device is "cuda", or "cpu" for simulated GPUs.
	Device   string            `json:"device,omitempty"`
	Versions map[string]string `json:"versions,omitempty"`
	// Failure is set if the GPUs could not be tested at all.
	Failure    *Failure   `json:"failure,omitempty"`
	AllReduce  *AllReduce `json:"all_reduce,omitempty"`
	Checkpoint Step       `json:"checkpoint"`
	Resume     Step       `json:"resume"`
	// BlobStore is OK if a result from the node reached the command through the blob store.
	BlobStore Status `json:"blob_store,omitempty"`
	// Network is Failed or Slow only if the pairs show that this node is at fault.
	Network Status   `json:"network,omitempty"`
	Gangs   []string `json:"gangs,omitempty"`

	runs            int // how often NodeTest has run
	checkpointTried bool
}

// GPU is one GPU's results.
type GPU struct {
	Index   int      `json:"index"`
	UUID    string   `json:"uuid"`
	Status  Status   `json:"status,omitempty"`
	Failure *Failure `json:"failure,omitempty"`
	// Verified lists the data types whose matrix products were correct.
	Verified   []string `json:"verified,omitempty"`
	MemoryMiB  int      `json:"memory_mib,omitempty"`
	SpeedDtype string   `json:"speed_dtype,omitempty"`
	TFLOPS     float64  `json:"tflops,omitempty"`
	// Reference is the TFLOPS of comparable GPUs, with which this GPU was compared.
	Reference float64 `json:"reference_tflops,omitempty"`
}

// AllReduce is a measurement over all GPUs of a node or a pair.
type AllReduce struct {
	Status  Status   `json:"status,omitempty"`
	Failure *Failure `json:"failure,omitempty"`
	Ranks   int      `json:"ranks,omitempty"`
	Seconds float64  `json:"seconds,omitempty"`
	// GBPerSecond is the bus bandwidth, as nccl-tests defines it.
	GBPerSecond float64 `json:"gb_per_second,omitempty"`
	// Reference is the bandwidth with which GBPerSecond was compared. It is 0 if there was no comparable measurement.
	Reference float64 `json:"reference_gb_per_second,omitempty"`
	// Network is NCCL's transport between nodes, such as "IB" or "Socket".
	Network string `json:"network,omitempty"`
}

// Step is a test without a measurement.
type Step struct {
	Status  Status   `json:"status,omitempty"`
	Failure *Failure `json:"failure,omitempty"`
}

// Pair is the all-reduce between two nodes.
type Pair struct {
	Nodes [2]string `json:"nodes"`
	AllReduce
	Gangs []string `json:"gangs,omitempty"`

	ends [2]*Node
	runs int
}

// Compute returns the worst verdict of the node's GPUs.
func (n *Node) Compute() (worst Status) {
	for _, g := range n.GPUs {
		if g.Status == Failed || g.Status == Slow && worst != Failed || worst == "" {
			worst = g.Status
		}
	}
	return worst
}

// Figure formats a measurement with three significant digits, or as an integer if it has more.
func Figure(value float64) string {
	if value >= 99.95 {
		return fmt.Sprintf("%.0f", value)
	}
	return fmt.Sprintf("%#.3g", value)
}
