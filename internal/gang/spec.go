package gang

import (
	"encoding/json"
	"time"
)

// Limits of a specification. They bound the size of a record, and the cost of a placement search and a dispatch.
const (
	MaxGPUs       = 1024
	MaxNameLen    = 40
	MaxLabelLen   = 63 // length of the name of a template, tenant, tier or model
	MaxParamsSize = 64 << 10
	// MaxDuration limits every duration in a specification. It is far below the maximum of time.Duration, so that the
	// scheduler's sums cannot overflow. The scheduler adds load and save times, and allows for slow GPUs and exceeded
	// estimates.
	MaxDuration = 10 * 365 * 24 * time.Hour
	MaxRetries  = 100
	MaxSizes    = 64 // number of sizes of an elastic gang
	MaxInputs   = 8
	// MaxInputBytes limits the size of each input, because every member downloads all inputs.
	MaxInputBytes = 64 << 20
)

// Reuse says which gangs may reuse a gang's lanes after it.
type Reuse string

const (
	ReuseAny    Reuse = "any"
	ReuseTenant Reuse = "tenant"
	ReuseNever  Reuse = "never"
)

const (
	// LevelDatacenter is the topology level of Nomad's datacenters.
	LevelDatacenter = "datacenter"
	// RequireNone, as a required level, lets a gang span the whole cluster.
	RequireNone = "none"
)

// Topology constrains the placement of a gang's members in the network.
type Topology struct {
	// Require names a topology level, and all members must be in one domain of it. RequireNone lifts the constraint,
	// and empty selects the cluster's default.
	Require string `json:"require,omitempty"`
	// Prefer names the level at which the search for a placement begins. Empty selects the narrowest level.
	Prefer string `json:"prefer,omitempty"`
	// Segment keeps each group of this many consecutive members in one domain of the narrowest level. 0 disables that.
	Segment int `json:"segment,omitempty"`
}

// Size is a GPU count at which an elastic gang can run, with its run time at that count.
type Size struct {
	GPUs int           `json:"gpus"`
	Run  time.Duration `json:"run_ns"`
}

// Checkpoint says how a gang saves its state.
type Checkpoint struct {
	// Every is the run time between periodic checkpoints, or 0 if the gang does not set it.
	Every time.Duration `json:"every_ns,omitempty"`
	// Cost is the expected time to save on request, and Restore the expected time to resume from a checkpoint.
	Cost    time.Duration `json:"cost_ns,omitempty"`
	Restore time.Duration `json:"restore_ns,omitempty"`
	// StallTimeout ends a save or restore that makes no progress; 0 selects the default.
	StallTimeout time.Duration `json:"stall_timeout_ns,omitempty"`
	// Retain is how long checkpoints outlive the gang; nil keeps them as long as its record.
	Retain *time.Duration `json:"retain_ns,omitempty"`
	// ResumeFrom names an ended gang of the same tenant whose checkpoint this gang starts from.
	ResumeFrom ID `json:"resume_from,omitempty"`
	CheckpointOptions
}

// Need is the CPU and memory that a member requires. A zero field requires nothing. Cores are reserved exclusively,
// and their clock rate counts against the node's MHz.
type Need struct {
	CPUMHz    int `json:"cpu_mhz,omitempty"`
	Cores     int `json:"cores,omitempty"`
	MemoryMiB int `json:"memory_mib,omitempty"`
}

// Plus returns the sum of two needs.
func (n Need) Plus(o Need) Need {
	return Need{CPUMHz: n.CPUMHz + o.CPUMHz, Cores: n.Cores + o.Cores, MemoryMiB: n.MemoryMiB + o.MemoryMiB}
}

// Minus returns the difference of two needs.
func (n Need) Minus(o Need) Need {
	return Need{CPUMHz: n.CPUMHz - o.CPUMHz, Cores: n.Cores - o.Cores, MemoryMiB: n.MemoryMiB - o.MemoryMiB}
}

// Spec is a gang's specification. It holds the user's request and, in Derived, the values that gangd adds when it
// accepts the gang. An accepted Spec is never modified: a change replaces it with a copy. Do not reorder its fields,
// because stored idempotency digests depend on their order.
type Spec struct {
	// Version is the schema version. It is set when the gang is accepted.
	Version  int    `json:"v,omitempty"`
	Name     string `json:"name"`
	Template string `json:"template"`
	Tenant   string `json:"tenant"`
	Tier     string `json:"tier"`
	// Labels are the user's own metadata, for filtering. They do not affect scheduling.
	Labels map[string]string `json:"labels,omitempty"`
	// GPUs is the total number of GPUs, and GPUsPerNode is the number of GPUs of each member. GPUs is a multiple of
	// GPUsPerNode. A GPUsPerNode of 0 selects the largest divisor of GPUs that fits the largest node.
	GPUs        int `json:"gpus"`
	GPUsPerNode int `json:"gpus_per_node,omitempty"`
	// MembersPerNode is how many members share a node; 0 means 1.
	MembersPerNode int `json:"members_per_node,omitempty"`
	// EndWithMemberZero makes the gang succeed when member 0 succeeds. The other members are then stopped.
	EndWithMemberZero bool `json:"end_with_member_0,omitempty"`
	// GPU is the required GPU model, such as "H100-80GB". If it is empty, the gang takes any model, but never a mixture.
	GPU          string        `json:"gpu,omitempty"`
	GPUMemoryMiB int           `json:"gpu_memory_mib,omitempty"`
	Topology     Topology      `json:"topology,omitzero"`
	Estimate     time.Duration `json:"estimate_ns,omitempty"`
	// Nodes restricts the gang to the nodes with these names. Only an operator can set it.
	Nodes []string `json:"nodes,omitempty"`
	// MaxRun fails the gang when its run time over all attempts reaches this limit. 0 means no limit.
	MaxRun time.Duration `json:"max_run_ns,omitempty"`
	// LostAfter overrides the tier's lost_after unless it is 0.
	LostAfter time.Duration `json:"lost_after_ns,omitempty"`
	// IdleTimeout fails the gang when its GPUs have been idle that long. If it is 0, only the limit of the tier or
	// tenant applies.
	IdleTimeout time.Duration `json:"idle_timeout_ns,omitempty"`
	// Timeouts configure hang detection.
	Timeouts HangTimeouts `json:"timeouts,omitzero"`
	Derived
	// InfraRetries limits the consecutive restarts without progress.
	InfraRetries int `json:"infra_retries"`
	// Elastic lists the sizes at which the gang can run, in ascending order, and includes GPUs. It is empty for a
	// gang of fixed size.
	Elastic []Size `json:"elastic,omitempty"`
	// Model names the model that the gang's runner loads.
	Model string `json:"model,omitempty"`
	// Checkpoint is nil for a gang that cannot save its state.
	Checkpoint *Checkpoint `json:"checkpoint,omitempty"`
	// Warmup marks a gang that only opens its lanes, and then succeeds without running. Only gangd submits such gangs.
	Warmup bool `json:"warmup,omitempty"`
	// Checks is set if the gang is a required health check, and holds the UUIDs of the GPUs to check. Only gangd
	// submits such gangs.
	Checks []string `json:"checks,omitempty"`
	// Pinned means that the gang is never preempted. The attribute preemptible = false sets it. It is unrelated to Pins.
	Pinned bool            `json:"pinned,omitempty"`
	Reuse  Reuse           `json:"reuse,omitempty"`
	Params json.RawMessage `json:"params,omitempty"`
	// Inputs are objects in the blob store that the runner receives as files, keyed by input name.
	Inputs map[string]Artifact `json:"inputs,omitempty"`
	// Array lists the indexes of an array, in the syntax of ParseArray. It is empty for a single gang.
	Array string `json:"array,omitempty"`
	// After lists the gang's dependencies.
	After []Dependency `json:"after,omitempty"`
	// Overrides is nil for a gang that runs its template unchanged.
	Overrides *Overrides `json:"overrides,omitempty"`
	// Video is the ID of the video that the gang generates, if the video service submitted it. The gang's ID is
	// derived from it, and its result is available only through the video.
	Video string `json:"video,omitempty"`
	// DeadlineMillis is when its video expires, in Unix milliseconds, or 0.
	DeadlineMillis int64 `json:"deadline_ms,omitempty"`
	// NoProgramRetry fails the gang the first time that its program fails, regardless of InfraRetries.
	NoProgramRetry bool `json:"no_program_retry,omitempty"`
	// Source is nil unless the gang's project came from a git repository.
	Source *Source `json:"source,omitempty"`
}

// GangOfVideo returns the ID of the gang that generates Video. It is deterministic, so a repeated submission creates
// no second gang.
func (s *Spec) GangOfVideo() ID {
	return ID(s.Name + "-" + s.Video[max(0, len(s.Video)-UniqueLen):])
}

// WithoutParams returns the specification without the fields that may hold private data, such as prompts. It returns
// s itself if there are none.
func (s *Spec) WithoutParams() *Spec {
	if s == nil || s.Params == nil && s.Inputs == nil && s.Overrides == nil && s.Submission == nil && s.Source == nil {
		return s
	}
	stripped := *s
	stripped.Params = nil
	stripped.Inputs = nil
	stripped.Overrides = nil
	stripped.Submission = nil
	stripped.Source = nil
	return &stripped
}

// Members returns the number of members.
func (s *Spec) Members() int {
	if s.GPUsPerNode == 0 {
		return 0
	}
	return s.GPUs / s.GPUsPerNode
}

// PerNode returns the number of GPUs of each member, given the GPU count of the largest node. That is GPUsPerNode if
// it is set, and otherwise the largest divisor of GPUs that fits. It is 0 if there is no node.
func (s *Spec) PerNode(largestNodeGPUs int) int {
	if s.GPUsPerNode > 0 {
		return s.GPUsPerNode
	}
	for size := min(largestNodeGPUs, s.GPUs); size > 0; size-- {
		if s.GPUs%size == 0 {
			return size
		}
	}
	return 0
}

// SpeedAt returns the gang's speed at a size, relative to its preferred size. It is 1 for a gang that is not elastic.
func (s *Spec) SpeedAt(gpus int) float64 {
	var preferredRun, runAtSize time.Duration
	for _, size := range s.Elastic {
		if size.GPUs == s.GPUs {
			preferredRun = size.Run
		}
		if size.GPUs == gpus {
			runAtSize = size.Run
		}
	}
	if preferredRun <= 0 || runAtSize <= 0 {
		return 1
	}
	return float64(preferredRun) / float64(runAtSize)
}

// SpecKey returns the Consul key of a gang's specification.
func SpecKey(id ID) string { return "specs/" + string(id) }

// DecodeSpec reads a gang's specification.
func DecodeSpec(key string, value []byte) (*Spec, error) {
	s := new(Spec)
	return s, decode(key, value, s)
}
