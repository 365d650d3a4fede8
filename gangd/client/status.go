package client

// Gang is the status of a gang. Lists omit Spec and Attempts.
type Gang struct {
	Version             int               `json:"v" jsonschema:"Schema version"`
	ID                  string            `json:"id" jsonschema:"The gang's name and a unique suffix, such as sea-k3v9qd2m"`
	State               State             `json:"state" jsonschema:"Lifecycle state"`
	Seq                 uint64            `json:"seq" jsonschema:"Unique number that increases in order of acceptance"`
	Order               uint64            `json:"order,omitempty" jsonschema:"Replaces seq in the queue order after a reorder"`
	Held                bool              `json:"held,omitempty" jsonschema:"The gang will not start until it is released"`
	OperatorHold        bool              `json:"operator_hold,omitempty" jsonschema:"Only an operator can release it"`
	Tenant              string            `json:"tenant" jsonschema:"Tenant name"`
	Submitter           string            `json:"submitter,omitempty" jsonschema:"Name, or else ID, of the token that submitted the gang"`
	User                string            `json:"user,omitempty" jsonschema:"The Gangd-User header of the submission, by default LOGIN@HOST. It is not verified"`
	Tier                string            `json:"tier" jsonschema:"Priority tier"`
	Template            string            `json:"tmpl" jsonschema:"Template ID"`
	GPUs                int               `json:"gpus" jsonschema:"Requested GPUs; an elastic gang may run at another size"`
	PerNode             int               `json:"per_node" jsonschema:"GPUs per member"`
	Accepted            int64             `json:"accepted" jsonschema:"Time of acceptance in Unix milliseconds"`
	Attempt             int               `json:"attempt,omitempty" jsonschema:"Current attempt, starting at 1"`
	Fence               Fence             `json:"fence,omitzero" jsonschema:"Leader term that placed the current attempt"`
	Members             []Member          `json:"members,omitempty" jsonschema:"Placement in rank order"`
	Avoid               []string          `json:"avoid,omitempty" jsonschema:"IDs of nodes that the gang avoids because recent attempts failed there"`
	BackoffUntil        int64             `json:"rest_until_ms,omitempty" jsonschema:"End of the retry backoff in Unix milliseconds"`
	Failures            int               `json:"failures,omitempty" jsonschema:"Consecutive failures without progress, which count against infra_retries"`
	RunMillis           int64             `json:"run_ms,omitempty" jsonschema:"Total run time of finished attempts"`
	GPUMillis           int64             `json:"gpu_ms,omitempty" jsonschema:"GPU time charged to the tenant"`
	FixedSize           bool              `json:"rigid,omitempty" jsonschema:"The runner can resume only at the size of its checkpoint"`
	Guaranteed          bool              `json:"owed,omitempty" jsonschema:"The attempt started within a tenant guarantee or a tier's min_share"`
	Why                 string            `json:"why,omitempty" jsonschema:"Why the gang or its last attempt was stopped"`
	Times               Times             `json:"times,omitzero" jsonschema:"Start phases of the latest attempt"`
	Checkpoints         []SavedCheckpoint `json:"saved,omitempty" jsonschema:"Committed checkpoints, newest first"`
	UploadingCheckpoint *SavedCheckpoint  `json:"uploading_checkpoint,omitempty" jsonschema:"The save with which the gang last stopped, while its nodes are uploading it"`
	HasCheckpointData   bool              `json:"saves,omitempty" jsonschema:"The blob store may hold checkpoint data of this gang"`
	RetainedUntil       int64             `json:"retained_until_ms,omitempty" jsonschema:"When the checkpoints of an ended gang expire, in Unix milliseconds; absent if they are kept as long as the gang"`
	FinalCheckpoint     *FinalCheckpoint  `json:"final_checkpoint,omitempty" jsonschema:"Set if the gang has succeeded, and left files in its checkpoint directory"`
	CheckpointError     string            `json:"checkpoint_error,omitempty" jsonschema:"Why the latest save or restore failed, or why there is no checkpoint yet"`
	CheckpointWarning   string            `json:"checkpoint_warning,omitempty" jsonschema:"Why a resume may be incomplete although saves succeed"`
	PreemptionWarning   string            `json:"preemption_warning,omitempty" jsonschema:"Set by the first preemption that destroys 15 minutes of work or more: the loss, and how to protect the gang"`
	Attempts            []Attempt         `json:"attempts,omitempty" jsonschema:"Most recent finished attempts, oldest first"`
	Artifact            *Artifact         `json:"artifact,omitempty" jsonschema:"The result, once it is stored"`
	Thumbnail           *Artifact         `json:"thumbnail,omitempty" jsonschema:"The result's thumbnail, if any"`
	MoreOutput          bool              `json:"more_output,omitempty" jsonschema:"The output also has files of earlier attempts or further members, which only the route /output lists"`
	PartialAttempts     []int             `json:"partial_attempts,omitempty" jsonschema:"Attempts that did not succeed and have reported partial output, the newest first"`
	OutputWarning       string            `json:"output_warning,omitempty" jsonschema:"Why the output may be incomplete or wrong"`
	Notices             []Notice          `json:"notices,omitempty" jsonschema:"Parts of the request that the runner did not use, and whether the members ran separate copies"`
	Outputs             []Output          `json:"outputs,omitempty" jsonschema:"Output directories by member; the first is also the artifact"`
	Target              State             `json:"target,omitempty" jsonschema:"Terminal state that a stopping gang will enter"`
	Spec                *Spec             `json:"spec,omitempty" jsonschema:"The submission with defaults; omitted from lists"`
	Code                WaitCode          `json:"code,omitempty" jsonschema:"Wait code that says why the gang is pending"`
	Reason              string            `json:"reason,omitempty" jsonschema:"Why the gang is pending, as human-readable text"`
	Wait                *WaitReason       `json:"wait,omitempty" jsonschema:"Why the gang is pending, in structured form"`
	Position            int               `json:"position,omitempty" jsonschema:"Queue position, starting at 1"`
	Progress            *Progress         `json:"progress,omitempty" jsonschema:"Latest progress of the ranks"`
	Lanes               []MemberStatus    `json:"lanes,omitempty" jsonschema:"Status of each member and its lane"`
	AvoidNames          []string          `json:"avoid_names,omitempty" jsonschema:"Names of the nodes in avoid"`

	StatusDescription string `json:"status_description,omitempty" jsonschema:"What gangd status lists as the reason: the idle warning, or else the wait reason, or else why the gang or its last attempt ended"`

	PendingStop PendingStop `json:"pending_stop,omitzero" jsonschema:"A pause, or a cancel with a last save, that is in progress"`
	StopError   string      `json:"stop_error,omitempty" jsonschema:"Why the latest such request got no last save"`

	Telemetry   *Telemetry   `json:"telemetry,omitempty" jsonschema:"Current load of the gang's GPUs; absent without a recent sample"`
	Utilization *Utilization `json:"utilization,omitempty" jsonschema:"Mean over all attempts so far; absent if nothing was measured"`
	IdleMillis  int64        `json:"idle_ms,omitempty" jsonschema:"How long all its GPUs have been idle, from 30 s on"`
	IdleWarning string       `json:"idle_warning,omitempty" jsonschema:"Set once half of its idle timeout has passed"`

	Array        *ArrayElement      `json:"array,omitempty" jsonschema:"Set for an element of an array"`
	ArrayCounts  map[string]int     `json:"array_counts,omitempty" jsonschema:"The array's matching elements by state, in a list with group=arrays"`
	Blocked      bool               `json:"blocked,omitempty" jsonschema:"Queued, but not scheduled until its dependencies or its array's limit allow it"`
	Unblocked    int64              `json:"unblocked_ms,omitempty" jsonschema:"When it stopped being blocked, in Unix milliseconds"`
	Dependencies []DependencyStatus `json:"dependencies,omitempty" jsonschema:"Progress of each entry of spec.after while the gang is blocked; omitted from lists"`

	Description
}

// Size returns the number of GPUs that the gang was placed on or, if it has no placement, the number that it requested.
func (g Gang) Size() int {
	if len(g.Members) == 0 {
		return g.GPUs
	}
	n := 0
	for _, m := range g.Members {
		n += len(m.GPUs)
	}
	return n
}

// EndedAttempt returns the current attempt if it has finished, or else nil.
func (g Gang) EndedAttempt() *Attempt {
	if n := len(g.Attempts); n > 0 && g.Attempts[n-1].N == g.Attempt {
		return &g.Attempts[n-1]
	}
	return nil
}

// LatestCheckpoint returns the checkpoint that the next attempt would resume
// from, or nil.
func (g Gang) LatestCheckpoint() *SavedCheckpoint {
	if g.UploadingCheckpoint != nil {
		return g.UploadingCheckpoint
	}
	if len(g.Checkpoints) == 0 {
		return nil
	}
	return &g.Checkpoints[0]
}

// Fence identifies a leader's term.
type Fence struct {
	Epoch uint64 `json:"epoch" jsonschema:"The cluster's epoch; it takes precedence over index"`
	Index uint64 `json:"index" jsonschema:"Consul index at which the leader took its lock"`
}

// Member is the part of a gang on one node.
type Member struct {
	Node string `json:"node" jsonschema:"Nomad node ID"`
	GPUs []int  `json:"gpus" jsonschema:"GPU indexes in rank order"`
	Lane string `json:"lane,omitempty" jsonschema:"Lane ID"`
}

// MemberStatus is the status of a member and its lane.
type MemberStatus struct {
	Member     int      `json:"member" jsonschema:"Member index, starting at 0"`
	Node       string   `json:"node" jsonschema:"Nomad node ID"`
	NodeName   string   `json:"node_name" jsonschema:"Nomad node name"`
	GPUs       []int    `json:"gpus" jsonschema:"GPU indexes in rank order"`
	UUIDs      []string `json:"uuids,omitempty" jsonschema:"GPU UUIDs in rank order"`
	Lane       string   `json:"lane,omitempty" jsonschema:"Lane ID"`
	LaneState  string   `json:"lane_state,omitempty" jsonschema:"opening, idle, busy, closing, lost or closed"`
	Job        string   `json:"job,omitempty" jsonschema:"Nomad job ID"`
	Allocation string   `json:"allocation,omitempty" jsonschema:"Nomad allocation ID"`
	Done       bool     `json:"done,omitempty" jsonschema:"The member has succeeded, and the gang is still running"`

	Ports     map[string]string `json:"ports,omitempty" jsonschema:"HOST:PORT of each port that the gang declared, by label, while the member runs"`
	Telemetry *Telemetry        `json:"telemetry,omitempty" jsonschema:"Current load of the member's GPUs"`
}

// Times holds the timestamps of the current attempt. Zero means not yet reached.
type Times struct {
	Queued     int64 `json:"queued,omitempty" jsonschema:"Requeued; absent in the first attempt. All times are Unix milliseconds"`
	Decided    int64 `json:"decided,omitempty" jsonschema:"Placed by the scheduler"`
	Dispatched int64 `json:"dispatched,omitempty" jsonschema:"Dispatched to Nomad"`
	Allocated  int64 `json:"allocated,omitempty" jsonschema:"Allocated by Nomad"`
	Admitted   int64 `json:"admitted,omitempty" jsonschema:"Keepers admitted"`
	Ready      int64 `json:"ready,omitempty" jsonschema:"Runners ready"`
	Started    int64 `json:"started,omitempty" jsonschema:"Members started"`
	Stepped    int64 `json:"stepped,omitempty" jsonschema:"First step reported"`
	Ended      int64 `json:"ended,omitempty" jsonschema:"Attempt ended"`

	Resumed      int64 `json:"resumed,omitempty" jsonschema:"End of the last pause for lack of a leader"`
	PausedMillis int64 `json:"paused_ms,omitempty" jsonschema:"Duration of all such pauses, which is not run time"`
}

// Progress is the latest progress that a gang's ranks reported.
type Progress struct {
	Stage      string  `json:"stage,omitempty" jsonschema:"Stage that the runner reported"`
	Step       int     `json:"step" jsonschema:"Steps completed by the slowest rank"`
	Steps      int     `json:"steps" jsonschema:"Total steps"`
	StepMillis float64 `json:"step_ms,omitempty" jsonschema:"Duration of one step"`
}

// SavedCheckpoint is a checkpoint that was committed to the blob store.
type SavedCheckpoint struct {
	Attempt   int   `json:"n" jsonschema:"Attempt that wrote the checkpoint"`
	Step      int   `json:"step" jsonschema:"Steps completed"`
	Steps     int   `json:"steps" jsonschema:"Total steps; 0 if the program reports none"`
	RunMillis int64 `json:"run_ms" jsonschema:"Run time preserved, at the preferred size"`
	At        int64 `json:"at" jsonschema:"Unix milliseconds"`
	GPUs      int   `json:"gpus,omitempty" jsonschema:"Size of the gang at the time"`

	FromGang    string `json:"from_gang,omitempty" jsonschema:"Gang that wrote a checkpoint inherited through resume_from; n is then 0"`
	FromAttempt int    `json:"from_attempt,omitempty" jsonschema:"Attempt of that gang"`
	Evidence    string `json:"evidence,omitempty" jsonschema:"How a directory checkpoint is known to be whole: declared by a marker file, inferred from earlier saves, or only assumed after a quiet period"`
	Final       bool   `json:"final,omitempty" jsonschema:"It is the final checkpoint of a gang that succeeded"`
}

// Attempt is a finished run of a gang.
type Attempt struct {
	N             int             `json:"n" jsonschema:"Attempt number, starting at 1"`
	Decided       int64           `json:"decided" jsonschema:"Time of placement. All times are Unix milliseconds"`
	Started       int64           `json:"started,omitempty" jsonschema:"When the members started"`
	Ended         int64           `json:"ended" jsonschema:"When the attempt ended"`
	Why           string          `json:"why,omitempty" jsonschema:"Why the attempt was stopped; absent if it completed"`
	Failure       string          `json:"failure,omitempty" jsonschema:"Failure code, such as runner_failed or node_lost"`
	Party         string          `json:"party,omitempty" jsonschema:"What the failure is attributed to: gang, template, node or service"`
	ExitCode      int             `json:"exit_code,omitempty" jsonschema:"Exit code of the first rank that failed, or 128 plus the number of the signal that killed it; absent if no exit ended the attempt"`
	WrongFrom     int             `json:"wrong_from,omitempty" jsonschema:"First step known to have incorrect results"`
	Cause         string          `json:"cause,omitempty" jsonschema:"Set if gangd stopped the attempt, such as preempted, moved, resized, drained, maintenance, reserved, spot, shutdown, budget or requested"`
	For           string          `json:"for,omitempty" jsonschema:"ID of the preempting gang; hidden from other tenants"`
	Mode          string          `json:"mode,omitempty" jsonschema:"graceful (checkpointed first) or hard"`
	SavedStep     int             `json:"saved_step,omitempty" jsonschema:"Step that the next attempt resumes from"`
	SavedOf       int             `json:"saved_of,omitempty" jsonschema:"Total steps; if absent, saved_step counts checkpoints"`
	LostGPUMillis int64           `json:"lost_gpu_ms,omitempty" jsonschema:"GPU time since the last checkpoint"`
	Members       []AttemptMember `json:"members,omitempty" jsonschema:"Up to 16 members; the one that ended the attempt is first"`
}

// AttemptMember says where one member of a finished attempt ran.
type AttemptMember struct {
	Member     int    `json:"member" jsonschema:"Member index, starting at 0"`
	Node       string `json:"node" jsonschema:"Nomad node ID"`
	NodeName   string `json:"node_name,omitempty" jsonschema:"Nomad node name"`
	Allocation string `json:"allocation,omitempty" jsonschema:"Nomad allocation ID"`
}

// Explanation is a gang's status with the scheduler's forecast.
type Explanation struct {
	Gang
	Waiting   int     `json:"waiting,omitempty" jsonschema:"Number of pending gangs"`
	Ahead     []Ahead `json:"ahead,omitempty" jsonschema:"The first five gangs ahead of this one"`
	Starts    int64   `json:"starts,omitempty" jsonschema:"Expected start in Unix milliseconds"`
	Ends      int64   `json:"ends,omitempty" jsonschema:"Expected end in Unix milliseconds"`
	Protected int64   `json:"protected,omitempty" jsonschema:"End of preemption protection in Unix milliseconds. A gang that can reuse this one's lanes may preempt it earlier"`

	ModelLocation *ModelLocation `json:"model_location,omitempty" jsonschema:"Where the model of a queued gang is"`
}

// Ahead is a gang that precedes another in the queue.
type Ahead struct {
	ID     string   `json:"id" jsonschema:"Empty for another tenant's gang"`
	Tier   string   `json:"tier" jsonschema:"Priority tier"`
	Tenant string   `json:"tenant" jsonschema:"Empty for another tenant's gang"`
	GPUs   int      `json:"gpus" jsonschema:"Number of GPUs"`
	Code   WaitCode `json:"code,omitempty" jsonschema:"Wait code of that gang"`
}

// Notice says that a gang's runner did not use a part of the request, or that its members ran separate copies of a program.
type Notice struct {
	Code    string `json:"code" jsonschema:"prompt_truncated, input_ignored or separate_copies"`
	Message string `json:"message" jsonschema:"What happened"`
}
