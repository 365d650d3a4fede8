package attrs

import (
	"time"

	"github.com/gangd/gangd/internal/config/decode"
	"github.com/gangd/gangd/internal/gang"
)

// InfraRetries names the attribute that a job's restart and reschedule blocks also set.
const InfraRetries = "infra_retries"

const (
	useTaskConfig           = "the job sets it: use the task's config"
	useTaskResources        = "the job sets it: use the task's resources"
	useGroupAndDeviceCounts = "the job sets it: use the counts of the group and its device"
)

// Name returns the attribute for the gang's name. Attributes omits it, because it is an attribute only in JSON. In
// HCL, it is the block's label.
func (d *Draft) Name() Attribute {
	return Attribute{Name: "name", Required: true, Set: decode.Into(&d.Spec.Name, decode.Text),
		NoMeta: "the gang is named after the job: rename that", NoHandle: "the gang is named after the job"}
}

// Attributes returns all attributes, with setters that write to d. Attributes are decoded, and listed in errors, in this order.
func (d *Draft) Attributes() []Attribute {
	s := d.Spec
	o := &d.overrides
	return []Attribute{
		{Name: gang.OverrideCommand, Set: decode.Into(&o.Command, decode.NonEmpty), Default: "the template's", NoMeta: useTaskConfig,
			Doc: "Replaces the template's command and arguments. It is a name in `PATH`, an absolute path, or an uploaded file such as " +
				"`./run.sh`, of up to 255 bytes; no shell is involved. Override: `command`."},
		{Name: gang.OverrideArgs, Form: List, Set: decode.Into(&o.Args, arguments), Default: "the template's", NoMeta: useTaskConfig,
			Doc: "Replaces the template's arguments, with up to 16 KiB. With `protocol = \"none\"`, they can refer to [run " +
				"variables](template.md#environment-variables), as in `$${MASTER_PORT}`. Override: `args`."},
		{Name: gang.FieldSetup, Set: decode.Into(&o.Setup, decode.NonEmpty),
			Doc: "A shell command that [prepares each member](jobs.md#setup) before its ranks start, such as `pip install -r " +
				"requirements.txt`. The template needs `protocol = \"none\"`. Override: `command`."},
		{Name: gang.OverrideEnv, Form: Object, Set: decode.Into(&o.Env, decode.Map(decode.Scalar, `{ NCCL_DEBUG = "INFO" }`)),
			NoMeta: "the job sets it: use the task's env block",
			Doc: "Up to 16 KiB of variables that are merged into the template's environment, and stored unencrypted with the gang. They " +
				"cannot be `GANGD_*`, `NOMAD_*`, `CUDA_VISIBLE_DEVICES` or `NVIDIA_VISIBLE_DEVICES`. With `protocol = \"none\"`, they can " +
				"replace [torchrun's variables](template.md#torchruns-variables), or remove one with an empty value. Override: `env`."},
		{Name: "expand_variables", Form: Bool, Set: decode.Into(&o.Literal, negated), Default: "true",
			NoMeta: "a job follows Nomad's rules: write $$${NAME} for literal text",
			Doc: "With `false`, `args`, `env` and `secret_env` reach the program unchanged, even if they name a " +
				"[run variable](template.md#environment-variables). Override: `args`."},
		{Name: gang.FieldSecretEnv, Form: Object,
			Set: decode.Into((*map[string]string)(&o.SecretEnv), decode.Map(decode.Scalar, `{ HF_TOKEN = var.token }`)),
			Doc: "Like `env`, whose limit it shares, but gangd never shows the [secret](#secrets) values. A value cannot be empty, " +
				"and the rank, world size and master variables cannot be secret. " +
				"Override: `env`."},
		{Name: gang.OverrideFiles, Form: List, Set: d.setFiles,
			NoHandle: "Nomad uploads no files; use an image or a volume, or submit a gang file instead",
			Doc: "Up to 128 files of 64 MiB each, which every node gets in `$GANGD_FILES_DIR`: a list of paths relative to the gang " +
				"file, or an object that maps new names to paths or upload IDs. Directories are uploaded recursively, without hidden " +
				"entries and `__pycache__`, and cannot contain symbolic links. What the gang writes there, or to its working directory, is " +
				"[output](jobs.md#output). Override: `files`."},
		{Name: gang.FieldProject, Set: d.setProject,
			NoHandle: "Nomad uploads no files; use an image or a volume, or submit a gang file instead",
			Doc: "A [source tree](../guides/gangs.md#upload-a-project), relative to the gang file, of up to 10,000 files and 1 GiB without " +
				"those that git ignores. Every member gets a writable copy in `$GANGD_FILES_DIR`, and starts there. What it writes there " +
				"is output. In the API, it is a list of upload IDs whose contents, concatenated, are a `.tar.gz` archive. " +
				"It cannot be set if the template has a `launcher`. Overrides: `files` and `command`."},
		{Name: gang.FieldInclude, Form: List, Set: d.setInclude,
			NoHandle: "Nomad uploads no files; use an image or a volume, or submit a gang file instead",
			Doc: "Files and directories of the `project`, relative to it, to upload even if git ignores them. An untracked " +
				"[credential](jobs.md#credentials) is uploaded only if it is listed here. Only the CLI reads this attribute."},
		{Name: gang.FieldWorkDir, Set: decode.Into(&o.WorkDir, decode.NonEmpty),
			Default: "the `project`, the image's `WORKDIR`, or `$GANGD_FILES_DIR` if the gang sets `command` or `args`", NoMeta: useTaskConfig,
			Doc: "The ranks' working directory, absolute or relative to the `project` or else the task's directory, of up to 1 KiB. It cannot be set if the " +
				"template has a `launcher`. Override: `command`."},
		{Name: gang.FieldJobspec, Form: Object,
			Set:    decode.Into(&o.Jobspec, decode.Struct[*gang.Jobspec]("that `gangd submit` derives from a Nomad job")),
			NoMeta: "gangd derives it from the job: remove it",
			Doc:    "`gangd submit` derives this from a [Nomad job](#nomad-jobs). Do not write it yourself."},
		{Name: gang.FieldSource, Form: Object,
			Set:    decode.Into(&s.Source, decode.Struct[*gang.Source](`{ commit = "ID", branch = "main", modified = false }`)),
			NoMeta: "gangd submit derives it from the project: remove it",
			Doc:    "The git `commit` and `branch` of the `project`, and whether it was `modified`. The CLI sets it."},
		{Name: gang.OverrideImage, Set: decode.Into(&o.Image, decode.NonEmpty), Default: "the template's", NoMeta: useTaskConfig,
			Doc: "A [container image](../guides/models.md#container-images) for the ranks, from a registry in the tenant's " +
				"`image_registries`. `command` then replaces its `ENTRYPOINT` and `CMD`, and `args` replaces its `CMD`. Override: " +
				"`image`."},
		{Name: gang.FieldImageAuth, Form: Object,
			Set:     decode.Into(&o.ImageAuth, decode.Struct[*gang.RegistryAuth](`{ username = "ci", password = var.password }`)),
			Default: "the agent's credentials for the tenant's `image_credentials`, or else anonymous access",
			NoMeta:  "the job sets it: use auth in the task's config",
			Doc: "The [credentials](../guides/models.md#private-registries) for the image's registry, as `{ username = \"ci\", password = var.password }`. They are used for the " +
				"submission, and never stored. Override: `image`."},
		{Name: gang.OverrideCPU, Form: Integer, Set: decode.Into(&o.Resources.CPUMHz, decode.Between(decode.Int, 1, decode.MaxCount)),
			Default: "the template's", NoMeta: useTaskResources,
			Doc: "The CPU of each member, in MHz. It replaces both `cpu` and `cores` of the template. Override: `cpu`."},
		{Name: "cores", Form: Integer, Set: decode.Into(&o.Resources.Cores, decode.Between(decode.Int, 1, decode.MaxCount)),
			Default: "the template's", NoMeta: useTaskResources,
			Doc: "The number of CPU cores reserved for each member. It replaces both `cpu` and `cores` of the template. Override: `cpu`."},
		{Name: gang.OverrideMemory, Set: decode.Into(&o.Resources.MemoryMiB, memberMemory), Default: "the template's", NoMeta: useTaskResources,
			Doc: "The memory of each member. It replaces both `memory` and `memory_max` of the template. Override: `memory`."},
		{Name: "memory_max", Set: decode.Into(&o.MemoryMaxMiB, memberMemory), NoMeta: useTaskResources,
			Doc: "The hard memory limit of each member, if Nomad's memory oversubscription is enabled. Override: `memory`."},
		{Name: gang.OverrideProcesses, Set: decode.Into(&o.Processes, decode.OneOf("gpu", "node")), Default: "the template's",
			Doc: "Runs the command once per GPU, or once per member. The template needs `protocol = \"none\"`. Override: `processes`."},
		{Name: "spawns_workers", Form: Bool, Set: decode.Into(&o.SpawnsWorkers, decode.Bool), Default: "false",
			Doc: "With `processes = \"node\"`, declares that the command starts the workers for its GPUs itself. torchrun then needs no " +
				"options to use all GPUs and members. As in a Nomad job, a process with several GPUs does not get " +
				"[the variables of a worker](template.md#torchruns-variables). Override: `processes`."},
		{Name: gang.OverrideConstraints, Form: List,
			Set:    decode.Into(&o.Constraints, decode.Struct[[]gang.Constraint](`[{ attribute = "$${meta.rack}", operator = "=", value = "r1" }]`)),
			NoMeta: "the job sets it: use constraint blocks",
			Doc: "Up to 16 node constraints, of 4 KiB in total, in addition to the template's: `[{ attribute = \"$${meta.rack}\", operator " +
				"= \"=\", value = \"r1\" }]`. All of Nomad's operators work except `distinct_property`. Override: `constraints`."},
		{Name: gang.OverrideVolumes, Form: List,
			Set:    decode.Into(&o.Volumes, decode.Struct[[]gang.Volume](`[{ source = "datasets", destination = "/data", read_only = true }]`)),
			NoMeta: "the job sets it: use volume and volume_mount blocks",
			Doc: "Up to 16 host volumes from the template's `allow_volumes`: `[{ source = \"datasets\", destination = \"/data\", read_only = " +
				"true }]`. Ranks find each at `/run/gangd-volumes/SOURCE`, and at its `destination`. That is absolute, or relative to " +
				"the task directory or an image's root, and outside `/proc`, `/sys` and `/dev`. `access_mode` and " +
				"`attachment_mode` are as in Nomad, for [dynamic host volumes](jobs.md#volumes). Override: `volumes`."},
		{Name: gang.OverridePorts, Form: Object, Set: decode.Into(&o.Ports, decode.Struct[map[string]int](`{ tensorboard = 6006 }`)),
			NoMeta: "the job sets it: use port blocks in the group's network",
			Doc: "Up to 16 ports to reserve on each member's node, such as `{ tensorboard = 0 }`: a number from 1024, or 0 for a free " +
				"port, which ranks find in `GANGD_PORT_label`. Prefer 0, because the scheduler does not know about ports, and a gang " +
				"fails after finding a fixed one taken five times in a row. Override: `ports`."},

		{Name: "array", Set: decode.Into(&s.Array, arrayRange),
			NoHandle: "dispatch a parameterized job once for each index",
			Doc: "Runs one gang for each of up to 1,024 indexes, in the syntax of Slurm's `--array`: `0-99`, `1,3,5`, or `0-30:5` for " +
				"every fifth. A suffix such as `%10` runs at most 10 elements at once, lowest index first. In `params`, " +
				"`$${GANGD_ARRAY_INDEX}` is replaced in every string, and becomes a number if it stands alone."},
		{Name: "after", Form: List, Set: d.dependencySetter(false),
			Doc: "The [gangs](#dependencies) that must succeed before this one starts. If one fails or is cancelled, this gang ends in " +
				"the same way."},
		{Name: "after_any", Form: List, Set: d.dependencySetter(true),
			Doc: "The [gangs](#dependencies) that must end, in any state, before this one starts. If `inputs` names them too, it " +
				"gets the output of those that succeeded."},
		{Name: "inputs", Form: Pairs, Set: d.addInputs,
			Doc: "Like `after`, but by name, such as `{ video = \"draft\" }`. Each gang's output is downloaded to `$GANGD_INPUT_DIR/NAME` " +
				"before the ranks start. Together they can have 2,048 outputs, one for each array element and member."},

		{Name: "template", Required: true, Set: decode.Into(&s.Template, decode.Text),
			Doc: "The ID of the Nomad job that is the [template](template.md) of each member."},
		{Name: "reuse", Set: decode.Into((*string)(&s.Reuse), decode.Text), Default: "`any`, or `tenant` with overrides",
			Doc: "Whose gangs may reuse its [lanes](../start/concepts.md#warm-lanes): `any`, `tenant` or `never`. With `tenant`, it gets " +
				"only lanes that no other tenant has used or ever will. A gang with overrides cannot have `any`."},
		{Name: "params", Form: Object, Set: decode.Into(&s.Params, decode.Object),
			NoMeta: "a job's program reads args, env and meta: use those",
			Doc: "Passed unchanged to the runner, or in `GANGD_PARAMS` to a program with `protocol = \"none\"`. It can have 64 KiB as " +
				"JSON."},
		{Name: "labels", Form: Pairs, Set: decode.Into(&s.Labels, decode.Map(decode.Scalar, `{ project = "search" }`)),
			Doc: "Up to 16 labels for filtering, such as `{ project = \"search\" }`, which viewer tokens can read too. A key has up to 63 " +
				"letters, digits and `._-/`, and a value up to 128 bytes of printable text. `gangd submit -label` adds or replaces one."},
		{Name: "nodes", Form: List, Set: decode.Into(&s.Nodes, decode.Texts),
			NoMeta: "the job selects its nodes: use a constraint on ${node.unique.name}", NoHandle: "only an operator can restrict a gang to named nodes",
			Doc: "Restricts the gang to up to 256 nodes, by name, and needs an operator's token. The gang runs there even on spot nodes " +
				"without a checkpoint, and autoscaling orders no nodes for it."},
		{Name: "lost_after", Set: decode.Into(&s.LostAfter, decode.Between(decode.Duration, gang.MinLostAfter, gang.MaxLostAfter)),
			Default: "the tier's",
			Doc:     "How long the gang keeps running on a [silent node](../operate/recovery.md#silent-nodes)."},
		StartTimeout(&s.Timeouts.Start),
		StepTimeout(&s.Timeouts.Step),
		FinishTimeout(&s.Timeouts.Finish),
		{Name: "idle_timeout", Set: decode.Into(&s.IdleTimeout, IdleTimeout), Default: "the operator's limit, if any",
			Doc: "Fails the gang when its GPUs have been [idle](../operate/monitoring.md#gpu-utilization) this long. It is at least " +
				"`30s`, and cannot exceed the limit of the tier or tenant. Keep it longer than `step_timeout`, or a hung gang fails " +
				"instead of being retried."},

		{Name: "gpus", Form: Integer, Required: true, Scenario: true, Set: decode.Into(&s.GPUs, decode.Int), NoMeta: useGroupAndDeviceCounts,
			Doc: "The total number of GPUs. A submitted gang has 1 to 1,024."},
		{Name: "gpus_per_node", Form: Integer, Scenario: true, Set: decode.Into(&s.GPUsPerNode, decode.Int),
			Default: "the largest divisor of `gpus` that fits a node", NoMeta: useGroupAndDeviceCounts,
			Doc: "The number of GPUs of each member. It must divide `gpus`."},
		{Name: gang.FieldMembersPerNode, Form: Integer, Set: decode.Into(&s.MembersPerNode, decode.Between(decode.Int, 1, gang.MaxGPUs)),
			Default: "1, or more for a Nomad job with too few nodes",
			Doc: "How many members [share a node](../guides/gangs.md#share-nodes), each with its own `gpus_per_node` GPUs, CPU and " +
				"memory. Their lanes keep no model loaded. It excludes static ports, `elastic`, `nodes` and `topology.segment`."},
		{Name: "end_with_member_0", Form: Bool, Set: decode.Into(&s.EndWithMemberZero, decode.Bool), Default: "false",
			Doc: "When member 0 succeeds, stops the other members and keeps their output, for a [head with " +
				"workers](../guides/gangs.md#a-head-with-workers). The template needs `protocol = \"none\"`."},
		{Name: "gpu", Scenario: true, Set: decode.Into(&s.GPU, decode.Text), Default: "any one model",
			Doc: "The [GPU model](#gpu-models), such as `H100-80GB`."},
		{Name: "gpu_memory", Scenario: true, Set: decode.Into(&s.GPUMemoryMiB, decode.Size),
			Doc: "The least memory that each GPU must have. A GPU's memory is rounded up to a whole GiB, so an H100 with 81,559 MiB " +
				"meets `80GiB`."},
		{Name: "tenant", Scenario: true, Set: decode.Into(&s.Tenant, decode.NonEmpty), Default: "the token's tenant, or else `default`",
			NoHandle: "the job's namespace determines the tenant",
			Doc:      "The tenant that the gang belongs to."},
		{Name: "tier", Scenario: true, Set: decode.Into(&s.Tier, decode.NonEmpty), Default: `"production"`,
			Doc: "The priority [tier](configuration.md#tier)."},
		{Name: "estimate", Set: decode.Into(&s.Estimate, decode.Duration),
			Default: "the template's `gangd_estimate`, else learned, else its own `max_run`, else 10 minutes",
			Doc: "The expected run time, which [reservations and backfill](../internals/scheduling.md#reservations-and-backfill) rely " +
				"on. A gang that is past its estimate and older than 15 minutes is expected to run as long again. If you set it, the gang " +
				"may backfill or take a turn, and then [yields](../start/tiers.md) 15 minutes after its estimate, even without a checkpoint. " +
				"A default estimate never costs more than a trial run of 14 minutes."},
		{Name: "max_run", Scenario: true, Set: decode.Into(&s.MaxRun, decode.Duration), Default: "the tier's `default_max_run`, or else unlimited",
			Doc: "Fails the gang when its run time, summed over all attempts, reaches this limit."},
		{Name: InfraRetries, Form: Integer, Scenario: true, Set: decode.Into(&s.InfraRetries, decode.Int), Default: "3",
			Doc: "The maximum number of consecutive restarts without progress, 0 to 100, after the loss of a node or the failure of a " +
				"process. Preemptions, drains and spot reclaims do not count."},
		{Name: "retry_program", Form: Bool, Set: decode.Into(&s.NoProgramRetry, negated), Default: "true",
			Doc: "Whether the gang restarts after its program exits with an error, is killed or hangs. With `false` that fails the gang, " +
				"and `infra_retries` covers only the loss of a node, a GPU or a result."},
		{Name: "elastic", Form: Pairs, Scenario: true, Set: decode.Into(&s.Elastic, RunTimes),
			Doc: "The run time at each of up to 64 sizes, such as `{ \"8\" = \"110s\", \"16\" = \"60s\" }`. It must include `gpus`, which is the " +
				"preferred size. Under load, the gang may start at a more efficient size."},
		{Name: "model", Scenario: true, Set: decode.Into(&s.Model, decode.NonEmpty), Default: "the template's name",
			Doc: "`NAME` or `NAME@VERSION` in the [model registry](../guides/models.md), or any other name. Only gangs with the same " +
				"model share warm lanes."},
		{Name: "preemptible", Form: Bool, Scenario: true, Set: decode.Into(&s.Pinned, negated), Default: "true",
			Doc: "Whether other gangs may preempt this one."},
		{Name: "topology", Form: Object, Scenario: true, Block: d.topology,
			NoMeta: "it is a block: set one of its attributes, as in gangd_topology_require",
			Doc:    "Constrains the [placement](../internals/scheduling.md#placement) of the members in the network."},
		{Name: "checkpoint", Form: Object, Scenario: true, Block: d.checkpoint,
			Doc: "Makes the gang resume from its newest [checkpoint](../guides/training.md#checkpoints) after a preemption, a drain, a " +
				"resize or a failure. The block may be empty. Without it, the gang starts over, and is not placed on spot nodes."},
	}
}

func (d *Draft) topology() []Attribute {
	t := &d.Spec.Topology
	return []Attribute{
		{Name: "require", Set: decode.Into(&t.Require, decode.NonEmpty), Default: "the agent's `topology.require`",
			Doc: "The gang waits until all its members fit in one domain of this level, such as `leaf`. `none` lets it span datacenters."},
		{Name: "prefer", Set: decode.Into(&t.Prefer, decode.NonEmpty), Default: "the narrowest level",
			Doc: "The level at which the search for a placement begins."},
		{Name: "segment", Form: Integer, Set: decode.Into(&t.Segment, decode.Between(decode.Int, 1, decode.MaxCount)),
			Doc: "Keeps each group of this many consecutive members in one domain of the narrowest level. It must divide the number of " +
				"members."},
	}
}

func (d *Draft) checkpoint() []Attribute {
	c := new(gang.Checkpoint)
	d.Spec.Checkpoint = c
	return append(CheckpointTiming(c), []Attribute{
		{Name: "retain", Set: decode.Into(&c.Retain, decode.Pointer(boundedDuration(0, gang.MaxRetain))),
			Default: "until the gang is deleted",
			Doc: "How long checkpoints are kept after the gang ends, for downloads and `resume_from`. After a success, the " +
				"[final checkpoint](checkpoints.md#the-final-checkpoint) replaces the others."},
		{Name: "resume_from", Set: decode.Into(&c.ResumeFrom, decode.Parsed(decode.Text, gang.ParseID, "must be a full gang ID, not %q")),
			Doc: "The full ID of an ended gang of the same tenant, whose newest checkpoint this gang starts from. A runner must load " +
				"the same model, and `gangrun` also requires the same `params`. If the checkpoint is unusable, the gang fails. A template " +
				"with neither `user` nor `run_as = \"tenant\"` [refuses some checkpoints](../operate/templates.md#the-service-user)."},
		{Name: "signal", Set: decode.Into(&c.Signal, decode.OneOf(gang.CheckpointSignals...)), Default: "the template's",
			Doc: "Overrides the template's [`checkpoint_signal`](template.md#task-configuration), for `protocol = \"none\"`."},
		{Name: "stop_signal", Set: decode.Into(&c.StopSignal, decode.OneOf(gang.CheckpointSignals...)), Default: "the template's",
			Doc: "Overrides the template's `stop_signal`, for `protocol = \"none\"`."},
		{Name: "settle", Set: decode.Into(&c.Settle, boundedDuration(gang.MinSettle, gang.MaxSettle)), Default: "the template's",
			Doc: "Overrides the template's `checkpoint_settle`, for `protocol = \"none\"`."},
		{Name: "marker", Set: decode.Into(&c.Marker, decode.Parsed(decode.Text, gang.ParseMarker, gang.MarkerRule+", not %q")), Default: "the template's",
			Doc: "The file that the program writes last in each save. Overrides the template's `checkpoint_marker`, for `protocol = \"none\"`."},
		{Name: "layout", Set: decode.Into(&c.Layout, decode.OneOf(gang.CheckpointLayouts...)), Default: "the template's",
			Doc: "Overrides the template's `checkpoint_layout`, for `protocol = \"none\"`."},
		{Name: "keep", Set: decode.Into(&c.Keep, decode.OneOf(gang.CheckpointKeeps...)), Default: "the template's",
			Doc: "Overrides the template's `checkpoint_keep`, for `protocol = \"none\"`."},
	}...)
}

// CheckpointTiming returns the attributes of the checkpoint block that a video model has too.
func CheckpointTiming(c *gang.Checkpoint) []Attribute {
	return []Attribute{
		{Name: "every", Set: decode.Into(&c.Every, decode.Duration), Default: "as often as is cheap, or so that signals cost 2% of the time",
			Doc: "The minimum time between two checkpoints."},
		{Name: "cost", Set: decode.Into(&c.Cost, decode.Duration), Default: "learned",
			Doc: "The expected time to save, by which the scheduler chooses whom to preempt. At `max_run`, the gang has this long for " +
				"a last save, or twice its measured save and upload if that is longer, but at least 10 seconds and at most 15 minutes."},
		{Name: "restore", Set: decode.Into(&c.Restore, decode.Duration), Default: "learned",
			Doc: "The expected time to restore, by which the scheduler chooses whom to preempt."},
		{Name: "stall_timeout", Set: decode.Into(&c.StallTimeout, boundedDuration(gang.MinStallTimeout, gang.MaxDuration)), Default: "2 minutes",
			Doc: "How long a save or a download may make no progress before it is abandoned and retried. Raise it if the program takes " +
				"longer to write its first byte."},
	}
}

// StartTimeout returns the attribute start_timeout, which both gangs and video models have.
func StartTimeout(into *time.Duration) Attribute {
	return Attribute{Name: "start_timeout", Set: decode.Into(into, hangTimeout), Default: "15 minutes, or `step_timeout` if that is longer",
		Doc: "How long a runner may report no progress until it has completed four steps. With `protocol = \"none\"` it has no " +
			"default, and exempts the beginning of each attempt from `step_timeout`."}
}

// StepTimeout returns the attribute step_timeout, which both gangs and video models have.
func StepTimeout(into *time.Duration) Attribute {
	return Attribute{Name: "step_timeout", Set: decode.Into(into, hangTimeout),
		Default: "the longest of 10 minutes, 10 times the median step, and 3 times the second-longest of the last 32 steps",
		Doc: "How long a runner may take between later steps before the attempt is stopped as hung. With `protocol = \"none\"` it has " +
			"no default, and limits the time in which no rank prints or changes its checkpoint directory."}
}

// FinishTimeout returns the attribute finish_timeout, which both gangs and video models have.
func FinishTimeout(into *time.Duration) Attribute {
	return Attribute{Name: "finish_timeout", Set: decode.Into(into, hangTimeout), Default: "15 minutes, or `step_timeout` if that is longer",
		Doc: "How long a runner may report no progress after its last step, and in the stages `decode` and `write`. In a gang with " +
			"`end_with_member_0`, it is how long member 0 may outlive a failed member, 30 seconds by default."}
}
