package gang

import (
	"encoding/json"
	"time"
)

// Limits of a specification. They bound the size of a record, and the cost of a placement search and a dispatch.
const (
	MaxGPUs       = 1024
	MaxNameLen    = 40
	MaxLabelLen   = 63 // of a template, tenant, tier or model
	MaxParamsSize = 64 << 10
	// MaxDuration limits every duration in a specification. It leaves room below the overflow of time.Duration for
	// what the scheduler adds: load and save times, slow GPUs and exceeded estimates.
	MaxDuration = 10 * 365 * 24 * time.Hour
	MaxRetries  = 100
	MaxSizes    = 64 // of an elastic gang
	MaxInputs   = 8
	// MaxInputBytes bounds each input: every member fetches all of them.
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
// and use as many MHz as that many of the node's cores have.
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

// Spec is what a user requests and, in Derived, what acceptance adds. Once it is accepted, changes are
// made to a copy. Do not reorder its fields: stored idempotency digests depend on their order.
type Spec struct {
	// Version is the schema version. It is set when the gang is accepted.
	Version  int    `json:"v,omitempty"`
	Name     string `json:"name"`
	Template string `json:"template"`
	Tenant   string `json:"tenant"`
	Tier     string `json:"tier"`
	// Labels are the user's own metadata, for filtering. They do not affect scheduling.
	Labels map[string]string `json:"labels,omitempty"`
	// GPUs is the total number of GPUs, and GPUsPerNode the number of each member. GPUs is a multiple of GPUsPerNode.
	// A GPUsPerNode of 0 selects the largest divisor of GPUs that fits the largest node.
	GPUs        int `json:"gpus"`
	GPUsPerNode int `json:"gpus_per_node,omitempty"`
	// MembersPerNode is how many members share a node; 0 means 1.
	MembersPerNode int `json:"members_per_node,omitempty"`
	// EndWithMemberZero makes the success of member 0 that of the gang, and stops the other members.
	EndWithMemberZero bool `json:"end_with_member_0,omitempty"`
	// GPU is the required GPU model, such as "H100-80GB". If it is empty, the gang takes any model, but never a mixture.
	GPU          string        `json:"gpu,omitempty"`
	GPUMemoryMiB int           `json:"gpu_memory_mib,omitempty"`
	Topology     Topology      `json:"topology,omitzero"`
	Estimate     time.Duration `json:"estimate_ns,omitempty"`
	// Nodes are the names of the only nodes that it may run on. Only operators set them.
	Nodes []string `json:"nodes,omitempty"`
	// MaxRun fails the gang when its run time over all attempts reaches this limit. 0 means no limit.
	MaxRun time.Duration `json:"max_run_ns,omitempty"`
	// LostAfter overrides the tier's lost_after unless it is 0.
	LostAfter time.Duration `json:"lost_after_ns,omitempty"`
	// IdleTimeout ends a gang as failed when its GPUs have been idle that long; 0 leaves it to policy.
	IdleTimeout time.Duration `json:"idle_timeout_ns,omitempty"`
	// Timeouts configure hang detection.
	Timeouts HangTimeouts `json:"timeouts,omitzero"`
	Derived
	// InfraRetries bounds the consecutive restarts without progress.
	InfraRetries int `json:"infra_retries"`
	// Elastic lists the sizes at which the gang can run, in ascending order, and includes GPUs. It is empty for a
	// gang of fixed size.
	Elastic []Size `json:"elastic,omitempty"`
	// Model names what its runner loads.
	Model string `json:"model,omitempty"`
	// Checkpoint is nil for a gang that cannot save its state.
	Checkpoint *Checkpoint `json:"checkpoint,omitempty"`
	// Warmup gangs open their lanes and succeed without running. Only gangd submits them.
	Warmup bool `json:"warmup,omitempty"`
	// Checks are the UUIDs of the GPUs that a required check runs on. Only gangd submits those.
	Checks []string `json:"checks,omitempty"`
	// Pinned gangs are never preempted. It is the attribute preemptible = false.
	Pinned bool            `json:"pinned,omitempty"`
	Reuse  Reuse           `json:"reuse,omitempty"`
	Params json.RawMessage `json:"params,omitempty"`
	// Inputs are objects in the blob store, by name, that the runner receives as files.
	Inputs map[string]Artifact `json:"inputs,omitempty"`
	// Array is in the syntax of ParseArray; empty for a single gang.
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
	// NoProgramRetry fails the gang at the first failure of its own program, whatever InfraRetries is.
	NoProgramRetry bool `json:"no_program_retry,omitempty"`
}

// GangOfVideo returns the ID of the gang that generates Video. It is deterministic, so a repeated submission creates
// no second gang.
func (s *Spec) GangOfVideo() ID {
	return ID(s.Name + "-" + s.Video[max(0, len(s.Video)-UniqueLen):])
}

// WithoutParams returns the specification without the fields that may hold private data, such as prompts. It returns
// s itself if there are none.
func (s *Spec) WithoutParams() *Spec {
	if s == nil || s.Params == nil && s.Inputs == nil && s.Overrides == nil && s.Submission == nil {
		return s
	}
	stripped := *s
	stripped.Params = nil
	stripped.Inputs = nil
	stripped.Overrides = nil
	stripped.Submission = nil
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
func (s *Spec) PerNode(largest int) int {
	if s.GPUsPerNode > 0 {
		return s.GPUsPerNode
	}
	for k := min(largest, s.GPUs); k > 0; k-- {
		if s.GPUs%k == 0 {
			return k
		}
	}
	return 0
}

// SpeedAt returns the gang's speed at a size, relative to its preferred size. It is 1 for a gang that is not elastic.
func (s *Spec) SpeedAt(gpus int) float64 {
	var preferred, at time.Duration
	for _, size := range s.Elastic {
		if size.GPUs == s.GPUs {
			preferred = size.Run
		}
		if size.GPUs == gpus {
			at = size.Run
		}
	}
	if preferred <= 0 || at <= 0 {
		return 1
	}
	return float64(preferred) / float64(at)
}

// SpecKey returns the Consul key of a gang's specification.
func SpecKey(id ID) string { return "specs/" + string(id) }

// DecodeSpec reads a gang's specification.
func DecodeSpec(key string, value []byte) (*Spec, error) {
	s := new(Spec)
	return s, decode(key, value, s)
}
