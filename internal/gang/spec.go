package gang

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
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
func (n Need) Less(o Need) Need {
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

var nameRule = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]*[a-z0-9])?$`)

func validName(name string) bool { return len(name) <= MaxNameLen && nameRule.MatchString(name) }

// labelRule has no length limit, because a compiled counted repetition takes a kilobyte per character, at the start
// of every command and keeper. IsLabel checks the length.
var labelRule = regexp.MustCompile(`^[A-Za-z0-9._/-]+$`)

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

// fieldErrors collects the validation errors of a specification.
type fieldErrors []error

func (f *fieldErrors) invalid(field, format string, args ...any) {
	*f = append(*f, &FieldError{Field: field, Problem: fmt.Sprintf(format, args...)})
}

func (f *fieldErrors) refuse(field, format string, args ...any) {
	*f = append(*f, &FieldError{Field: field, Problem: fmt.Sprintf(format, args...), Refusal: true})
}

// Validate checks everything that can be checked without a cluster. It returns all errors, joined.
func (s *Spec) Validate() error {
	var f fieldErrors
	if !validName(s.Name) {
		f.invalid("name", "%q is not a valid name: use up to %d of a-z, 0-9 and '-', with no leading or trailing '-'", s.Name, MaxNameLen)
	}
	if s.Template == "" {
		f.invalid("template", "is required: set it to the parameterized Nomad job that runs each member")
	}
	f.checkLabel("template", s.Template)
	switch {
	case s.GPUs < 1:
		f.invalid("gpus", "%d is not between 1 and %d", s.GPUs, MaxGPUs)
	case s.GPUs > MaxGPUs:
		f.refuse("gpus", "%d is not between 1 and %d", s.GPUs, MaxGPUs)
	}
	if s.InfraRetries < 0 || s.InfraRetries > MaxRetries {
		f.invalid("infra_retries", "%d is not between 0 and %d", s.InfraRetries, MaxRetries)
	}
	s.validateDemand(&f)
	switch s.Reuse {
	case "", ReuseAny, ReuseTenant, ReuseNever:
	default:
		f.invalid("reuse", "%q must be one of \"any\", \"tenant\", \"never\"", s.Reuse)
	}
	if len(s.Params) > MaxParamsSize {
		f.invalid("params", "%d bytes of JSON exceed the limit of %d: put large input in the blob store", len(s.Params), MaxParamsSize)
	} else if len(s.Params) > 0 && !isObject(s.Params) {
		f.invalid("params", "must be a JSON object")
	}
	s.validateArray(&f)
	s.validateNodes(&f)
	s.validateDependencies(&f)
	f = append(f, s.Overrides.Validate(), CheckLabels(s.Labels))
	if err := CheckInputs(s.Inputs); err != nil {
		f = append(f, err)
	}
	return errors.Join(f...)
}

var (
	inputRule = regexp.MustCompile(`^[a-z0-9_]{1,63}$`)
	// inputKeyRule matches the key of an object that is named after its SHA-256.
	inputKeyRule = regexp.MustCompile(`^([A-Za-z0-9_-]+/)+([0-9a-f]{64})(\.[a-z0-9]{1,10})?$`)
)

// CheckInputs returns a FieldError for the first input that cannot be passed to a runner as a file.
func CheckInputs(inputs map[string]Artifact) error {
	bad := func(format string, args ...any) error {
		return &FieldError{Field: "inputs", Problem: fmt.Sprintf(format, args...)}
	}
	if len(inputs) > MaxInputs {
		return bad("%d entries exceed the limit of %d", len(inputs), MaxInputs)
	}
	for _, name := range slices.Sorted(maps.Keys(inputs)) {
		a := inputs[name]
		key := inputKeyRule.FindStringSubmatch(a.Key)
		switch {
		case !inputRule.MatchString(name):
			return bad("%q is not a valid name: use up to 63 of a-z, 0-9 and '_'", name)
		case key == nil || key[2] != a.SHA256:
			return bad("%s: %q is not a valid key for an object with SHA-256 %q", name, a.Key, a.SHA256)
		case a.Bytes < 0 || a.Bytes > MaxInputBytes:
			return bad("%s: has %d bytes; the limit is %d", name, a.Bytes, MaxInputBytes)
		}
	}
	return nil
}

// ValidateDemand checks only the gang's scheduling requirements. It is for the simulator's scenarios, whose gangs
// need no template, and can have any name and any number of GPUs.
func (s *Spec) ValidateDemand() error {
	var f fieldErrors
	if s.GPUs < 1 {
		f.invalid("gpus", "%d is less than 1", s.GPUs)
	}
	if s.InfraRetries < 0 {
		f.invalid("infra_retries", "%d is negative", s.InfraRetries)
	}
	s.validateDemand(&f)
	return errors.Join(f...)
}

func (s *Spec) validateDemand(f *fieldErrors) {
	f.checkLabel("tenant", s.Tenant)
	f.checkLabel("tier", s.Tier)
	f.checkLabel("model", ModelName(s.Model))
	if s.GPUsPerNode > 0 && s.Topology.Segment > 0 && s.divides(s.GPUs) && s.Members()%s.Topology.Segment != 0 {
		f.refuse("segment", "%d nodes do not divide the %d members", s.Topology.Segment, s.Members())
	}
	s.validateNumbers(f)
	for _, d := range s.durations() {
		if d.value > MaxDuration {
			f.refuse(d.field, "%s exceeds %d days", d.value, MaxDuration/(24*time.Hour))
		}
	}
	for _, size := range s.Elastic {
		if size.Run > MaxDuration {
			f.refuse("elastic", "the run time on %d GPUs is %s, which exceeds %d days", size.GPUs, size.Run, MaxDuration/(24*time.Hour))
		}
	}
}

// ValidateStored checks a specification that was read from storage. It was valid when it was written, but the rules
// may have changed since. So this checks only the numbers and sizes that would break computations.
func (s *Spec) Sound() error {
	var f fieldErrors
	if s.GPUs < 1 {
		f.invalid("gpus", "%d is less than 1", s.GPUs)
	}
	s.validateNumbers(&f)
	return errors.Join(f...)
}

func (s *Spec) validateNumbers(f *fieldErrors) {
	s.validateShape(f)
	s.validateSharing(f)
	for _, number := range []struct {
		field string
		value int
	}{{"gpu_memory", s.GPUMemoryMiB}, {"segment", s.Topology.Segment}, {"cpu", s.MemberNeed.CPUMHz}, {"cores", s.MemberNeed.Cores}, {"memory", s.MemberNeed.MemoryMiB}} {
		if number.value < 0 {
			f.invalid(number.field, "is negative")
		}
	}
	for _, d := range s.durations() {
		if d.value < 0 {
			f.invalid(d.field, "%s is negative", d.value)
		}
	}
}

// validateShape checks that the GPUs divide into members, at every size.
func (s *Spec) validateShape(f *fieldErrors) {
	switch {
	case s.GPUsPerNode < 0:
		f.invalid("gpus_per_node", "%d is negative", s.GPUsPerNode)
		return
	case !s.divides(s.GPUs):
		f.refuse("gpus", "%d is not a multiple of gpus_per_node = %d", s.GPUs, s.GPUsPerNode)
	}
	if len(s.Elastic) > MaxSizes {
		f.invalid("elastic", "has %d sizes; the limit is %d", len(s.Elastic), MaxSizes)
		return
	}
	preferred := len(s.Elastic) == 0
	for i, size := range s.Elastic {
		preferred = preferred || size.GPUs == s.GPUs
		switch {
		case size.GPUs < 1 || i > 0 && size.GPUs <= s.Elastic[i-1].GPUs:
			f.invalid("elastic", "sizes must be positive and in ascending order")
		case size.Run <= 0:
			f.invalid("elastic", "the run time on %d GPUs is %s, but must be more than 0s", size.GPUs, size.Run)
		case size.GPUs > s.GPUsPerNode && !s.divides(size.GPUs):
			f.refuse("elastic", "%d is not a multiple of gpus_per_node = %d", size.GPUs, s.GPUsPerNode)
		}
	}
	if !preferred {
		f.invalid("elastic", "must include the preferred size, gpus = %d", s.GPUs)
	}
}

func (s *Spec) divides(gpus int) bool { return s.GPUsPerNode == 0 || gpus%s.GPUsPerNode == 0 }

type namedDuration struct {
	field string
	value time.Duration
}

func (s *Spec) durations() []namedDuration {
	all := []namedDuration{{"estimate", s.Estimate}, {"max_run", s.MaxRun}, {"lost_after", s.LostAfter}, {"idle_timeout", s.IdleTimeout}}
	if c := s.Checkpoint; c != nil {
		all = append(all, namedDuration{"every", c.Every}, namedDuration{"cost", c.Cost}, namedDuration{"restore", c.Restore})
	}
	return all
}

func (f *fieldErrors) checkLabel(field, value string) {
	if value != "" && !IsLabel(value) {
		f.invalid(field, "%q is not a valid name: use up to %d letters, digits, '.', '_', '-' and '/'", value, MaxLabelLen)
	}
}

// IsLabel reports whether the text can name a tenant, a tier, a model, a
// template, or a gang or node of a scenario.
func IsLabel(text string) bool { return len(text) <= MaxLabelLen && labelRule.MatchString(text) }

func isObject(raw json.RawMessage) bool {
	var o map[string]json.RawMessage
	return json.Unmarshal(raw, &o) == nil && o != nil
}

// FieldError is a validation error in one field of a specification.
type FieldError struct {
	Field, Problem string
	// Refusal is set if the value is well-formed, but can never be satisfied.
	Refusal bool
}

func (e *FieldError) Error() string { return e.Field + ": " + e.Problem }
