package client

import (
	"encoding/json"
	"time"
)

// Spec is an accepted gang specification, with defaults and template settings
// filled in. To submit a gang, use GangRequest.
type Spec struct {
	Version         int                 `json:"v,omitempty" jsonschema:"Schema version"`
	Name            string              `json:"name"`
	Template        string              `json:"template"`
	Tenant          string              `json:"tenant"`
	Tier            string              `json:"tier"`
	Submitter       string              `json:"submitter,omitempty" jsonschema:"Name, or else ID, of the token that submitted the gang"`
	Labels          map[string]string   `json:"labels,omitempty"`
	GPUs            int                 `json:"gpus"`
	GPUsPerNode     int                 `json:"gpus_per_node,omitempty"`
	GPU             string              `json:"gpu,omitempty" jsonschema:"Required GPU model"`
	GPUMemoryMiB    int                 `json:"gpu_memory_mib,omitempty" jsonschema:"Minimum memory per GPU"`
	Topology        Topology            `json:"topology,omitzero"`
	Nodes           []string            `json:"nodes,omitempty" jsonschema:"Names of the only nodes that the gang may run on"`
	Estimate        time.Duration       `json:"estimate_ns,omitempty" jsonschema:"Expected run time"`
	LostAfter       time.Duration       `json:"lost_after_ns,omitempty" jsonschema:"Overrides the tier's lost_after"`
	MaxRun          time.Duration       `json:"max_run_ns,omitempty" jsonschema:"Run time limit across all attempts"`
	IdleTimeout     time.Duration       `json:"idle_timeout_ns,omitempty" jsonschema:"The gang's own idle timeout"`
	Timeouts        HangTimeouts        `json:"timeouts,omitzero" jsonschema:"Hang timeouts that the gang sets"`
	ReadyTimeout    time.Duration       `json:"ready_timeout_ns,omitempty" jsonschema:"Startup time limit, from the template"`
	MemberResources MemberResources     `json:"member_need,omitzero" jsonschema:"CPU and memory per member, from the template"`
	InfraRetries    int                 `json:"infra_retries"`
	Elastic         []Size              `json:"elastic,omitempty" jsonschema:"Allowed sizes in ascending order"`
	Model           string              `json:"model,omitempty"`
	Pins            []Pin               `json:"pins,omitempty" jsonschema:"Registry versions fixed on acceptance"`
	Checkpoint      *Checkpoint         `json:"checkpoint,omitempty"`
	Pinned          bool                `json:"pinned,omitempty" jsonschema:"The gang is not preemptible"`
	Reuse           string              `json:"reuse,omitempty"`
	Params          json.RawMessage     `json:"params,omitempty"`
	Inputs          map[string]Artifact `json:"inputs,omitempty" jsonschema:"Files provided to the runner, by name"`
	Array           string              `json:"array,omitempty" jsonschema:"Indexes and concurrency limit of the gang's array"`
	After           []Dependency        `json:"after,omitempty"`
	Video           string              `json:"video,omitempty" jsonschema:"ID of the video that this gang generates"`
	Overrides       *Overrides          `json:"overrides,omitempty" jsonschema:"Parts of the program that the gang supplies instead of its template"`
}

// Overrides is the command, arguments, environment and files that a gang supplies.
type Overrides struct {
	Command     string              `json:"command,omitempty"`
	Args        []string            `json:"args,omitzero"`
	Env         map[string]string   `json:"env,omitempty"`
	SecretNames []string            `json:"secret_names,omitempty" jsonschema:"Names of the variables in secret_env; their values are never returned"`
	Files       map[string]Artifact `json:"files,omitempty" jsonschema:"Uploaded files by relative path"`
	WorkDir     string              `json:"work_dir,omitempty"`
	Image       string              `json:"image,omitempty"`

	Resources    MemberResources `json:"resources,omitzero" jsonschema:"Replace the template's for each member"`
	MemoryMaxMiB int             `json:"memory_max_mib,omitempty"`
	Processes    string          `json:"processes,omitempty"`
	Constraints  []Constraint    `json:"constraints,omitempty"`
	Volumes      []Volume        `json:"volumes,omitempty"`
	Ports        map[string]int  `json:"ports,omitempty" jsonschema:"Port numbers by label; 0 selects a free port"`
	Jobspec      *Jobspec        `json:"jobspec,omitempty"`
}

// MemberResources is the CPU and memory that each member requires.
type MemberResources struct {
	CPUMHz    int `json:"cpu_mhz,omitempty"`
	Cores     int `json:"cores,omitempty" jsonschema:"Reserved cores"`
	MemoryMiB int `json:"memory_mib,omitempty"`
}

// Size is one size of an elastic gang.
type Size struct {
	GPUs int           `json:"gpus"`
	Run  time.Duration `json:"run_ns" jsonschema:"Expected run time at this size"`
}

// Checkpoint is the accepted form of a CheckpointRequest.
type Checkpoint struct {
	Every   time.Duration `json:"every_ns,omitempty"`
	Cost    time.Duration `json:"cost_ns,omitempty"`
	Restore time.Duration `json:"restore_ns,omitempty"`

	StallTimeout time.Duration  `json:"stall_timeout_ns,omitempty"`
	Retain       *time.Duration `json:"retain_ns,omitempty"`
	ResumeFrom   string         `json:"resume_from,omitempty"`

	Signal     string        `json:"signal,omitempty"`
	StopSignal string        `json:"stop_signal,omitempty"`
	Settle     time.Duration `json:"settle_ns,omitempty"`
	Layout     string        `json:"layout,omitempty"`
	Keep       string        `json:"keep,omitempty"`
}

// HangTimeouts bound how long a runner may report no progress. Zero means the default.
type HangTimeouts struct {
	Start  time.Duration `json:"start_ns,omitempty"`
	Step   time.Duration `json:"step_ns,omitempty"`
	Finish time.Duration `json:"finish_ns,omitempty"`
}
