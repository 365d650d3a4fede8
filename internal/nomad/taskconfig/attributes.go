package taskconfig

// Kind is the type of an attribute's value.
type Kind int

const (
	KindString Kind = iota
	// KindList is a list of strings.
	KindList
	// KindVariables is a block of string attributes with arbitrary names.
	KindVariables
)

// Attribute describes one attribute of the config block.
type Attribute struct {
	Name     string
	Kind     Kind
	Required bool
	// Default is the value of a string attribute that is omitted. It is empty if there is no default.
	Default string
	// Implied and Doc are Markdown for docs/reference. Implied describes what applies if the attribute is omitted and
	// has no Default. A test verifies the Implied values that are in quotes.
	Implied, Doc string
}

// Attributes lists all attributes of the config block, sorted by name.
var Attributes = []Attribute{
	{Name: "allow_overrides", Kind: KindList, Implied: "none",
		Doc: "The [overrides](gang-file.md#gang) that gangs may set. It needs `run_as = \"tenant\"` or a task `user` other than root. `processes` " +
			"also needs `protocol = \"none\"`, and `image` excludes `launcher`."},
	{Name: "allow_volumes", Kind: KindList, Implied: "none",
		Doc: "The host volumes that gangs may mount with the override `volumes`, such as `[\"datasets\", \"scratch:rw\"]`. The suffix " +
			"`:rw` permits writing."},
	{Name: "args", Kind: KindList,
		Doc: "The command's arguments."},
	{Name: "checkpoint_dir", Kind: KindString, Implied: "the blob store",
		Doc: "The absolute path of a shared file system that holds the checkpoints, for `protocol = \"none\"`. All ranks of a gang share " +
			"`GANG/checkpoint` below it, so `checkpoint_layout` and `checkpoint_keep` do not apply. Root must be able to write there " +
			"on every node, or with `root_squash` the task's user must own it. gangd deletes nothing from it."},
	{Name: "checkpoint_keep", Kind: KindString, Implied: `"all"`,
		Doc: "Which files a checkpoint includes, for `protocol = \"none\"`. `newest` leaves out older entries whose name differs from a " +
			"new one only in its numbers, such as `step-100` beside `step-200`. With it, if one worker answers a signal with a single " +
			"top-level file, only that file is saved."},
	{Name: "checkpoint_layout", Kind: KindString, Implied: `"auto"`,
		Doc: "Which ranks [share a checkpoint directory](#checkpoint-layouts), for `protocol = \"none\"`. Use `merged` for frameworks " +
			"such as Lightning and Hugging Face Trainer."},
	{Name: "checkpoint_marker", Kind: KindString,
		Doc: "The file that the program writes last in each [save](checkpoints.md#markers): a name in any folder, or a path " +
			"within the checkpoint directory. It may contain `*`, `?` and `[...]`, and `{rank}` if every rank writes its own. " +
			"If omitted, gangd infers where a save ends."},
	{Name: "checkpoint_settle", Kind: KindString, Implied: `"1s"`,
		Doc: "How long a file must be unchanged to count as written, from `10ms` to `1m`. Choose it shorter than the time between " +
			"saves, and longer than a tenth of any pause within the first."},
	{Name: "checkpoint_signal", Kind: KindString, Implied: `"SIGUSR1"`,
		Doc: "The signal that requests a periodic save from a program that handles it: `SIGUSR1`, `SIGUSR2`, `SIGHUP`, `SIGINT`, " +
			"`SIGTERM` or `none`."},
	{Name: "command", Kind: KindString, Required: true,
		Doc: "The program of each rank: a path, or a name in the node's `PATH`. With `image` or `launcher`, it is resolved inside the " +
			"container."},
	{Name: "env", Kind: KindVariables,
		Doc: "Additional environment variables of the ranks."},
	{Name: "image", Kind: KindString,
		Doc: "The OCI reference of a [container image](../guides/models.md#container-images) that gangd distributes, and runs the " +
			"ranks in. It excludes `launcher`."},
	{Name: "kill_grace", Kind: KindString, Default: "5s",
		Doc: "The time from SIGTERM to SIGKILL when Nomad stops the task, or gangd stops a program with `protocol = \"none\"`. It is " +
			"at most `10m`. In the first case, the task's `kill_timeout` also limits it."},
	{Name: "launcher", Kind: KindList,
		Doc: "A prefix of each rank's command, such as `[\"apptainer\", \"exec\", \"--nv\", \"/images/wan.sif\"]`. It must pass on the rank's " +
			"environment, and mount `state_dir`, `weights_dir` and `NOMAD_TASK_DIR` at their host paths."},
	{Name: LoadTogether, Kind: KindString, Implied: `"false"`,
		Doc: "With `true`, the runners of all members [load one model between them](runner-protocol.md#loading-together), and their " +
			"lanes are reused only together. It needs `protocol = \"gangd\"`, and excludes `park_memory` and `private_network`."},
	{Name: "numa", Kind: KindString, Implied: `"auto"`,
		Doc: "With `auto`, each rank is bound to its GPU's NUMA node, and gets the nearest [RDMA " +
			"adapters](../operate/templates.md#gpus-and-rdma). `off` disables both."},
	{Name: "override_tenants", Kind: KindList, Implied: "every tenant",
		Doc: "The tenants that may use `allow_overrides`."},
	{Name: ParkMemory, Kind: KindString, Implied: "no parking",
		Doc: "The part of the task's `memory` in which a lane [parks models](../guides/models.md#parking), such as `200GiB`. It must " +
			"be a literal size below `memory`, and needs `protocol = \"gangd\"`. The active model's copy counts too, and a lane parks " +
			"at most 16 others."},
	{Name: "private_network", Kind: KindString, Implied: `"false"`,
		Doc: "With `true`, a lane's ranks share a [network with only loopback](../operate/templates.md#private-network), and gangs " +
			"are limited to one member. It excludes `launcher` and the override `ports`."},
	{Name: "processes", Kind: KindString, Default: PerGPU,
		Doc: "`gpu` starts one rank for each GPU. `node` starts one rank for each member, with all its GPUs, as launchers such as " +
			"torchrun and mpirun need."},
	{Name: "protocol", Kind: KindString, Default: ProtocolGangd,
		Doc: "`gangd` is for programs that speak the [runner protocol](runner-protocol.md). `none` runs an [unmodified " +
			"program](../guides/training.md) once for each gang."},
	{Name: "ready_timeout", Kind: KindString, Implied: "the agent's `start.ready_timeout`",
		Doc: "The time from placement until all members must be ready, including Nomad's artifacts and the loading of weights. It is a " +
			"literal from `1s` to `24h`, and is read at submission. A late gang is queued again."},
	{Name: "run_as", Kind: KindString, Implied: "the task's `user`",
		Doc: "`tenant` runs ranks as [their tenant's Unix user](../operate/templates.md#tenant-users), keeps each lane to one tenant, " +
			"and needs a Nomad client that runs as root. `service` runs them as [one unprivileged user](../operate/templates.md#the-service-user) " +
			"for all tenants. Both exclude the task's `user`."},
	{Name: "stop_signal", Kind: KindString, Implied: "`checkpoint_signal`",
		Doc: "The signal that requests the last save of an attempt. If it is unset, a program that handles only SIGTERM gets that " +
			"instead, provided that the stop has a deadline."},
	{Name: "stop_timeout", Kind: KindString, Implied: "0.7 s for a cancel, otherwise 2 s plus two steps",
		Doc: "How long a runner may take to [stop a run](runner-protocol.md#cancellation-and-failures) before its lane is killed, " +
			"from `100ms` to `10m`. A preemption gets at least the default. It needs `protocol = \"gangd\"`."},
	{Name: "visible_devices", Kind: KindString, Implied: "indexes where gangd can tell them, otherwise UUIDs",
		Doc: "The [format of `CUDA_VISIBLE_DEVICES`](../operate/templates.md#gpus-and-rdma): `index` or `uuid`."},
}
