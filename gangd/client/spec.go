package client

import (
	"encoding/json"
	"time"
)

// Spec is an accepted gang specification, with defaults and template settings
// filled in. To submit a gang, use GangRequest.
type Spec struct {
	Version         int                 `json:"v,omitempty" jsonschema:"Schema version"`
	Name            string              `json:"name" jsonschema:"Gang name"`
	Template        string              `json:"template" jsonschema:"Template ID"`
	Tenant          string              `json:"tenant" jsonschema:"Tenant name"`
	Tier            string              `json:"tier" jsonschema:"Priority tier"`
	Submitter       string              `json:"submitter,omitempty" jsonschema:"Name, or else ID, of the token that submitted the gang"`
	User            string              `json:"user,omitempty" jsonschema:"The Gangd-User header of the submission, by default LOGIN@HOST. It is not verified"`
	Labels          map[string]string   `json:"labels,omitempty" jsonschema:"Labels for filtering"`
	GPUs            int                 `json:"gpus" jsonschema:"Total GPUs"`
	GPUsPerNode     int                 `json:"gpus_per_node,omitempty" jsonschema:"GPUs per member"`
	GPU             string              `json:"gpu,omitempty" jsonschema:"Required GPU model"`
	GPUMemoryMiB    int                 `json:"gpu_memory_mib,omitempty" jsonschema:"Minimum memory per GPU"`
	Topology        Topology            `json:"topology,omitzero" jsonschema:"Placement constraints"`
	Nodes           []string            `json:"nodes,omitempty" jsonschema:"Names of the only nodes that the gang may run on"`
	Estimate        time.Duration       `json:"estimate_ns,omitempty" jsonschema:"Expected run time"`
	LostAfter       time.Duration       `json:"lost_after_ns,omitempty" jsonschema:"Overrides the tier's lost_after"`
	MaxRun          time.Duration       `json:"max_run_ns,omitempty" jsonschema:"Run time limit across all attempts"`
	IdleTimeout     time.Duration       `json:"idle_timeout_ns,omitempty" jsonschema:"The gang's own idle timeout"`
	Timeouts        HangTimeouts        `json:"timeouts,omitzero" jsonschema:"Hang timeouts that the gang sets"`
	ReadyTimeout    time.Duration       `json:"ready_timeout_ns,omitempty" jsonschema:"Startup time limit, from the template"`
	MemberResources MemberResources     `json:"member_need,omitzero" jsonschema:"CPU and memory per member, from the template"`
	InfraRetries    int                 `json:"infra_retries" jsonschema:"Allowed consecutive restarts without progress"`
	Elastic         []Size              `json:"elastic,omitempty" jsonschema:"Allowed sizes in ascending order"`
	Model           string              `json:"model,omitempty" jsonschema:"Model that the runner loads"`
	Pins            []Pin               `json:"pins,omitempty" jsonschema:"Registry versions fixed on acceptance"`
	ImageWarning    string              `json:"image_warning,omitempty" jsonschema:"Set if the image's registry was unavailable, and the image stored for its tag was used"`
	Checkpoint      *Checkpoint         `json:"checkpoint,omitempty" jsonschema:"Checkpoint settings"`
	Pinned          bool                `json:"pinned,omitempty" jsonschema:"The gang is not preemptible"`
	Reuse           string              `json:"reuse,omitempty" jsonschema:"Who may reuse the gang's lanes: any, tenant or never"`
	Params          json.RawMessage     `json:"params,omitempty" jsonschema:"Parameters for the runner"`
	Inputs          map[string]Artifact `json:"inputs,omitempty" jsonschema:"Files provided to the runner, by name"`
	Array           string              `json:"array,omitempty" jsonschema:"Indexes and concurrency limit of the gang's array"`
	After           []Dependency        `json:"after,omitempty" jsonschema:"Dependencies"`
	Video           string              `json:"video,omitempty" jsonschema:"ID of the video that this gang generates"`
	Overrides       *Overrides          `json:"overrides,omitempty" jsonschema:"Parts of the program that the gang supplies instead of its template"`

	MembersPerNode    int  `json:"members_per_node,omitempty" jsonschema:"Members that share a node, each with gpus_per_node GPUs"`
	EndWithMemberZero bool `json:"end_with_member_0,omitempty" jsonschema:"The gang succeeds when member 0 does, and its other members are stopped"`
	NoProgramRetry    bool `json:"no_program_retry,omitempty" jsonschema:"The gang has retry_program = false"`
}

// Overrides is the command, arguments, environment and files that a gang supplies.
type Overrides struct {
	Command     string              `json:"command,omitempty" jsonschema:"Replaces the template's command"`
	Args        []string            `json:"args,omitzero" jsonschema:"Replaces the template's arguments"`
	Env         map[string]string   `json:"env,omitempty" jsonschema:"Merged into the template's environment"`
	SecretNames []string            `json:"secret_names,omitempty" jsonschema:"Names of the variables in secret_env; their values are never returned"`
	Files       map[string]Artifact `json:"files,omitempty" jsonschema:"Uploaded files by relative path"`
	Project     []Artifact          `json:"project,omitempty" jsonschema:"Parts of the project's archive"`
	WorkDir     string              `json:"work_dir,omitempty" jsonschema:"Working directory of the ranks"`
	Image       string              `json:"image,omitempty" jsonschema:"OCI image"`
	Literal     bool                `json:"literal,omitempty" jsonschema:"The gang has expand_variables = false"`

	SpawnsWorkers bool `json:"spawns_workers,omitempty" jsonschema:"The command starts the workers for its GPUs itself"`

	Resources    MemberResources `json:"resources,omitzero" jsonschema:"Replace the template's for each member"`
	MemoryMaxMiB int             `json:"memory_max_mib,omitempty" jsonschema:"Memory limit above the reservation, in MiB"`
	Processes    string          `json:"processes,omitempty" jsonschema:"gpu or node"`
	Constraints  []Constraint    `json:"constraints,omitempty" jsonschema:"Apply in addition to the template's"`
	Volumes      []Volume        `json:"volumes,omitempty" jsonschema:"Host volumes"`
	Ports        map[string]int  `json:"ports,omitempty" jsonschema:"Port numbers by label; 0 selects a free port"`
	Jobspec      *Jobspec        `json:"jobspec,omitempty" jsonschema:"Set if the gang was translated from a Nomad job"`
}

// MemberResources is the CPU and memory that each member requires.
type MemberResources struct {
	CPUMHz    int `json:"cpu_mhz,omitempty" jsonschema:"CPU in MHz"`
	Cores     int `json:"cores,omitempty" jsonschema:"Reserved cores"`
	MemoryMiB int `json:"memory_mib,omitempty" jsonschema:"Memory in MiB"`
}

// Size is one size of an elastic gang.
type Size struct {
	GPUs int           `json:"gpus" jsonschema:"Number of GPUs"`
	Run  time.Duration `json:"run_ns" jsonschema:"Expected run time at this size"`
}

// Checkpoint is the accepted form of a CheckpointRequest.
type Checkpoint struct {
	Every   time.Duration `json:"every_ns,omitempty" jsonschema:"Run time between periodic checkpoints"`
	Cost    time.Duration `json:"cost_ns,omitempty" jsonschema:"Expected time to write a checkpoint"`
	Restore time.Duration `json:"restore_ns,omitempty" jsonschema:"Expected time to resume from a checkpoint"`

	StallTimeout time.Duration  `json:"stall_timeout_ns,omitempty" jsonschema:"How long a save or download may make no progress"`
	Retain       *time.Duration `json:"retain_ns,omitempty" jsonschema:"How long checkpoints outlive the gang"`
	ResumeFrom   string         `json:"resume_from,omitempty" jsonschema:"Gang whose retained checkpoint this one starts from"`

	Signal     string        `json:"signal,omitempty" jsonschema:"Signal that requests a periodic save"`
	StopSignal string        `json:"stop_signal,omitempty" jsonschema:"Signal that requests the last save of an attempt"`
	Settle     time.Duration `json:"settle_ns,omitempty" jsonschema:"How long files must be unchanged to count as complete"`
	Layout     string        `json:"layout,omitempty" jsonschema:"Which ranks share a directory"`
	Keep       string        `json:"keep,omitempty" jsonschema:"Which saves a checkpoint contains"`
	Marker     string        `json:"marker,omitempty" jsonschema:"Name or pattern of the file that the program writes last in each save"`
}

// HangTimeouts bound how long a runner may report no progress. Zero means the default.
type HangTimeouts struct {
	Start  time.Duration `json:"start_ns,omitempty" jsonschema:"The gang's start_timeout"`
	Step   time.Duration `json:"step_ns,omitempty" jsonschema:"The gang's step_timeout"`
	Finish time.Duration `json:"finish_ns,omitempty" jsonschema:"The gang's finish_timeout"`
}
