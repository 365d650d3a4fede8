package client

import (
	"encoding/json"
	"time"
)

// GangRequest is a gang to submit. It has the attributes of a gang file.
type GangRequest struct {
	Name         string              `json:"name" jsonschema:"Up to 40 lowercase letters, digits and hyphens; the prefix of the gang's ID"`
	Template     string              `json:"template" jsonschema:"Parameterized Nomad job that defines how a member runs"`
	GPUs         int                 `json:"gpus" jsonschema:"Total GPUs, from 1 to 1024; the preferred size of an elastic gang"`
	GPUsPerNode  int                 `json:"gpus_per_node,omitempty" jsonschema:"Must divide gpus. Default: the largest divisor that fits the largest node"`
	GPU          string              `json:"gpu,omitempty" jsonschema:"Required GPU model, such as H100-80GB. Default: any single model"`
	GPUMemory    string              `json:"gpu_memory,omitempty" jsonschema:"Minimum memory per GPU, such as 60GiB or 80GB"`
	Tenant       string              `json:"tenant,omitempty" jsonschema:"Default: the token's tenant, or else default"`
	Tier         string              `json:"tier,omitempty" jsonschema:"Priority tier. Default: production"`
	Estimate     Duration            `json:"estimate,omitempty" jsonschema:"Expected run time, used for reservations and backfill; not a limit"`
	MaxRun       Duration            `json:"max_run,omitempty" jsonschema:"The gang fails when its run time across all attempts reaches this limit"`
	LostAfter    Duration            `json:"lost_after,omitempty" jsonschema:"How long the gang keeps running on a silent node before it restarts elsewhere. Default: that of the tier"`
	InfraRetries *int                `json:"infra_retries,omitempty" jsonschema:"Consecutive restarts without progress after the loss of a node, GPU or runner, from 0 to 100. Default: 3"`
	Elastic      map[string]Duration `json:"elastic,omitempty" jsonschema:"Expected run time by GPU count, for each allowed size; must include gpus"`
	Model        string              `json:"model,omitempty" jsonschema:"Model that the runner loads; placement prefers lanes that have it loaded"`
	Preemptible  *bool               `json:"preemptible,omitempty" jsonschema:"Whether other gangs may preempt this one. Default: true"`
	Reuse        string              `json:"reuse,omitempty" jsonschema:"Who may reuse the gang's lanes: any, tenant or never"`
	Topology     Topology            `json:"topology,omitzero" jsonschema:"Placement constraints"`
	Nodes        []string            `json:"nodes,omitempty" jsonschema:"Names of the only nodes that the gang may run on, up to 256; needs an operator token"`
	Checkpoint   *CheckpointRequest  `json:"checkpoint,omitempty" jsonschema:"Declares that the gang can checkpoint and resume"`
	Params       map[string]any      `json:"params,omitempty" jsonschema:"Passed to the runner; up to 64 KiB as JSON"`
	Labels       map[string]string   `json:"labels,omitempty" jsonschema:"Up to 16 labels for filtering; keys have up to 63 letters, digits and ._-/, and values up to 128 bytes"`
	Source       *Source             `json:"source,omitempty" jsonschema:"Git revision of the project"`

	MembersPerNode    int  `json:"members_per_node,omitempty" jsonschema:"Members that share a node, each with gpus_per_node GPUs"`
	EndWithMemberZero bool `json:"end_with_member_0,omitempty" jsonschema:"The gang succeeds when member 0 does, and its other members are stopped"`

	RetryProgram    *bool `json:"retry_program,omitempty" jsonschema:"Whether the gang restarts after a failure of its own program. Default: true"`
	ExpandVariables *bool `json:"expand_variables,omitempty" jsonschema:"Whether run variables such as ${RANK} are replaced in args, env and secret_env. Default: true"`
	SpawnsWorkers   bool  `json:"spawns_workers,omitempty" jsonschema:"With processes = node, the command starts the workers for its GPUs itself, as torchrun and Lightning do"`

	Array    string            `json:"array,omitempty" jsonschema:"Creates a gang for each of up to 1024 indexes, such as 0-99, 1,3,5 or 0-30:5; append %N to run at most N at once"`
	After    []string          `json:"after,omitempty" jsonschema:"Gangs or arrays that must succeed first: names in this submission, or IDs. NAME[3] is one element, and NAME[i] the one with this gang's index"`
	AfterAny []string          `json:"after_any,omitempty" jsonschema:"Like after, but they may also fail or be cancelled"`
	Inputs   map[string]string `json:"inputs,omitempty" jsonschema:"Like after, and the gang receives each one's output under the given name; append .thumbnail for its thumbnail"`

	// The template must list each of the following attributes in allow_overrides.
	Command   string            `json:"command,omitempty" jsonschema:"Replaces the template's command and arguments, if the template allows it"`
	Args      []string          `json:"args,omitzero" jsonschema:"Replaces the template's arguments, if the template allows it; no shell interprets them"`
	Setup     string            `json:"setup,omitempty" jsonschema:"Shell command that runs once on each member before its ranks start, if the template allows command"`
	Env       map[string]string `json:"env,omitempty" jsonschema:"Merged into the template's environment, if the template allows it"`
	SecretEnv map[string]string `json:"secret_env,omitempty" jsonschema:"Like env, but the values are never returned or archived, and are erased when the gang ends"`
	Files     map[string]string `json:"files,omitempty" jsonschema:"Upload IDs by relative path, if the template allows it; up to 128"`
	Project   []string          `json:"project,omitempty" jsonschema:"Up to 128 upload IDs whose contents, concatenated, are a .tar.gz archive of up to 10,000 files and 1 GiB; the ranks start in a copy of it"`
	WorkDir   string            `json:"work_dir,omitempty" jsonschema:"Working directory of the ranks"`

	Image     string        `json:"image,omitempty" jsonschema:"OCI image to run in; command then replaces its ENTRYPOINT, and args its CMD"`
	ImageAuth *RegistryAuth `json:"image_auth,omitempty" jsonschema:"Credentials for the image's registry; never stored"`

	CPU         int            `json:"cpu,omitempty" jsonschema:"MHz for each member"`
	Cores       int            `json:"cores,omitempty" jsonschema:"Reserved cores for each member, instead of cpu"`
	Memory      string         `json:"memory,omitempty" jsonschema:"Memory for each member, such as 64GiB"`
	MemoryMax   string         `json:"memory_max,omitempty" jsonschema:"Memory limit above the reservation, as in Nomad"`
	Processes   string         `json:"processes,omitempty" jsonschema:"gpu starts one rank per GPU, and node one per member"`
	Constraints []Constraint   `json:"constraints,omitempty" jsonschema:"Apply in addition to the template's"`
	Volumes     []Volume       `json:"volumes,omitempty" jsonschema:"Host volumes that the template permits"`
	Ports       map[string]int `json:"ports,omitempty" jsonschema:"Port numbers by label; 0 selects a free port"`
	Jobspec     *Jobspec       `json:"jobspec,omitempty" jsonschema:"Set by gangd submit for a gang that it has translated from a Nomad job"`

	StartTimeout  Duration `json:"start_timeout,omitempty" jsonschema:"Longest time without progress during the first steps. Default: 15m"`
	StepTimeout   Duration `json:"step_timeout,omitempty" jsonschema:"Longest time between later steps. Default: 10m, or more if steps are slow"`
	FinishTimeout Duration `json:"finish_timeout,omitempty" jsonschema:"Longest time without progress after the last step. Default: 15m"`
	IdleTimeout   Duration `json:"idle_timeout,omitempty" jsonschema:"The gang fails when all its GPUs have been idle this long; at least 30s. Default: the limit of its tier or tenant, if any"`
}

// Source is the git revision of a gang's project.
type Source struct {
	Commit   string `json:"commit" jsonschema:"Full ID of the commit"`
	Branch   string `json:"branch,omitempty" jsonschema:"Branch; omitted for a detached HEAD"`
	Modified bool   `json:"modified,omitempty" jsonschema:"The uploaded files differ from those of the commit"`
}

// Topology constrains where a gang's members are placed.
type Topology struct {
	Require string `json:"require,omitempty" jsonschema:"All members must be in one domain of this level; none for no restriction. Default: the cluster's topology.require"`
	Prefer  string `json:"prefer,omitempty" jsonschema:"Narrowest level to try for. Default: the cluster's narrowest"`
	Segment int    `json:"segment,omitempty" jsonschema:"Each group of this many consecutive members shares a domain of the narrowest level"`
}

// CheckpointRequest configures checkpointing.
type CheckpointRequest struct {
	Every   Duration `json:"every,omitempty" jsonschema:"Run time between periodic checkpoints"`
	Cost    Duration `json:"cost,omitempty" jsonschema:"Expected time to write a checkpoint"`
	Restore Duration `json:"restore,omitempty" jsonschema:"Expected time to resume from a checkpoint"`

	StallTimeout Duration  `json:"stall_timeout,omitempty" jsonschema:"How long a save or download may make no progress; at least 15s. Default: 2m"`
	Retain       *Duration `json:"retain,omitempty" jsonschema:"How long checkpoints outlive the gang; at most 720h. Default: until the gang is deleted"`
	ResumeFrom   string    `json:"resume_from,omitempty" jsonschema:"ID of an ended gang of the same tenant whose retained checkpoint to start from"`

	// The following fields override the settings of a template with protocol "none".
	Signal     string   `json:"signal,omitempty" jsonschema:"Signal that requests a periodic save, or none"`
	StopSignal string   `json:"stop_signal,omitempty" jsonschema:"Signal that requests the last save of an attempt, or none"`
	Settle     Duration `json:"settle,omitempty" jsonschema:"How long files must be unchanged to count as complete; 10ms to 1m"`
	Layout     string   `json:"layout,omitempty" jsonschema:"Which ranks share a directory"`
	Keep       string   `json:"keep,omitempty" jsonschema:"Which saves a checkpoint contains"`
	Marker     string   `json:"marker,omitempty" jsonschema:"Name or pattern of the file that the program writes last in each save"`
}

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
	Source          *Source             `json:"source,omitempty" jsonschema:"Git revision of the project, according to the client"`

	MembersPerNode    int  `json:"members_per_node,omitempty" jsonschema:"Members that share a node, each with gpus_per_node GPUs"`
	EndWithMemberZero bool `json:"end_with_member_0,omitempty" jsonschema:"The gang succeeds when member 0 does, and its other members are stopped"`
	NoProgramRetry    bool `json:"no_program_retry,omitempty" jsonschema:"The gang has retry_program = false"`
}

// Overrides is the command, arguments, environment and files that a gang supplies.
type Overrides struct {
	Command     string              `json:"command,omitempty" jsonschema:"Replaces the template's command"`
	Args        []string            `json:"args,omitzero" jsonschema:"Replaces the template's arguments"`
	Setup       string              `json:"setup,omitempty" jsonschema:"Shell command that runs once on each member before its ranks start"`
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
