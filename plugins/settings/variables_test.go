package settings

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/nomad/taskconfig"
)

const (
	perGang      = "per gang"
	onlyPrograms = "only with protocol `none`"
	onlyRunners  = "only for runners"
)

// rankVariables describes the ranks' environment variables. The list is here because the keeper sets them in many places.
var rankVariables = []struct{ names, scope, doc string }{
	{"LOCAL_RANK", "",
		"The rank's number within its member. With one rank per GPU, it is also the number of its CUDA device."},
	{"LOCAL_WORLD_SIZE", "",
		"The number of ranks of each member."},
	{"RANK ROLE_RANK", perGang,
		"The rank's number within the gang."},
	{"WORLD_SIZE ROLE_WORLD_SIZE", perGang,
		"The number of ranks of the gang."},
	{"GROUP_RANK", perGang,
		"The member's number, from 0."},
	{"NODE_RANK", onlyPrograms,
		"The same as `GROUP_RANK`."},
	{"GROUP_WORLD_SIZE", perGang,
		"The number of members."},
	{"MASTER_ADDR MASTER_PORT", perGang,
		"The address of member 0, and a free port there."},
	{"GANGD_GANG_ID TORCHELASTIC_RUN_ID", perGang,
		"The gang's ID."},
	{"GANGD_ATTEMPT", perGang,
		"The number of the attempt, from 1."},
	{"GANGD_GPUS", onlyPrograms,
		"The number of GPUs of this attempt."},
	{"GANGD_GPUS_PER_NODE", "",
		"The number of GPUs of each member."},
	{"GANGD_PARAMS", onlyPrograms,
		"The gang's `params`, as JSON."},
	{"GANGD_PARAM_name", onlyPrograms,
		"One param whose name has only letters, digits and `_`: a string as it is, and any other value as JSON. To give it a " +
			"default, set the variable in the `env` of `config`."},
	{"GANGD_OUTPUT_DIR", onlyPrograms,
		"The member's directory for results, which becomes the [output](../guides/results.md)."},
	{"GANGD_CHECKPOINT_DIR", onlyPrograms,
		"The directory for [checkpoints](../guides/training.md#checkpoints), which persists across the attempts of a gang with a " +
			"`checkpoint` block. Its [final state](checkpoints.md#the-final-checkpoint) is kept after a success."},
	{"PET_NPROC_PER_NODE PET_NNODES PET_NODE_RANK PET_MASTER_ADDR PET_MASTER_PORT PET_RDZV_ENDPOINT", onlyPrograms,
		"The defaults with which [launchers](#launchers-options) join the members, if each member has one rank. Without " +
			"`spawns_workers`, a gang of one member gets none."},
	{"PYTHONPATH", onlyPrograms,
		"Starts with gangd's module for launchers, unless the template has a `launcher`."},
	{"GANGD_FILES_DIR", "",
		"The directory with the gang's `files`, for a gang with overrides. What the gang writes there is output."},
	{"GANGD_INPUT_DIR", perGang,
		"The directory with the outputs that the gang's `inputs` name. It is unset, or for a runner empty, if there are none."},
	{"GANGD_ARRAY_ID GANGD_ARRAY_INDEX GANGD_ARRAY_SIZE", perGang,
		"The ID of the gang's array, its index, and the number of elements. They are unset, or for a runner empty, outside an " +
			"array."},
	{"GANGD_GIT_COMMIT GANGD_GIT_MODIFIED", perGang,
		"The [git commit](../guides/gangs.md#what-a-gang-records) of the gang's project, and `1` if the project differs from it, or " +
			"else `0`. Without a commit, they are unset, or for a runner empty."},
	{"SLURM_ARRAY_JOB_ID SLURM_ARRAY_TASK_ID SLURM_ARRAY_TASK_COUNT SLURM_ARRAY_TASK_MIN SLURM_ARRAY_TASK_MAX SLURM_ARRAY_TASK_STEP", onlyPrograms,
		"In an array, as [in Slurm](../start/slurm.md#variables). The gang's `env` can override them."},
	{"GANGD_PORT_label", "",
		"The number of one of the gang's `ports`."},
	{"GANGD_MODEL", "",
		"The name of the model that the lane was opened for."},
	{"GANGD_MODEL_DIR GANGD_MODEL_VERSION", "",
		"The read-only directory and the digest of the model's files, if it is in the registry."},
	{"GANGD_HOSTFILE", onlyPrograms,
		"A file with one line `ADDRESS slots=GPUS` for each member, in member order."},
	{"GANGD_RSH", onlyPrograms,
		"On member 0 of a gang that can use [MPI](../guides/training.md#mpi), a remote shell for the hosts of that file: " +
			"`$GANGD_RSH HOST COMMAND...`. It exits with 255 if it cannot run the command. Member 0 also gets `OMPI_MCA_*`, " +
			"`PRTE_MCA_*` and `HYDRA_*` defaults that select it."},
	{"NVIDIA_VISIBLE_DEVICES", "",
		"The UUIDs of the member's GPUs, in the order of `LOCAL_RANK`."},
	{"CUDA_VISIBLE_DEVICES CUDA_DEVICE_ORDER", "",
		"The same GPUs, in the format that `visible_devices` selects, and `PCI_BUS_ID`. A template cannot change these or " +
			"`NVIDIA_VISIBLE_DEVICES`."},
	{"GANGD_RDMA_PORTS", "",
		"The rank's nearest InfiniBand, RoCE or EFA ports, such as `mlx5_3:1`. It is unset if there are none, or if the driver " +
			"has `rails`."},
	{"NCCL_IB_HCA", "",
		"The [RDMA ports](../operate/templates.md#gpus-and-rdma) nearest to the member's GPUs, unless the template, the image or the host " +
			"configures NCCL's adapters."},
	{"GANGD_LANE GANGD_LANE_DIR", "",
		"The lane's ID, and its directory below `state_dir`. A Docker `launcher` must pass on `GANGD_LANE_DIR`, by which the " +
			"keeper finds its containers."},
	{"GANGD_RUNNER_SOCKET", onlyRunners,
		"The Unix socket of the [runner protocol](runner-protocol.md)."},
	{"GANGD_STOP_TIMEOUT_MS", onlyRunners,
		"The template's `stop_timeout` in milliseconds, if it has one."},
	{"GANGD_PARKING GANGD_PARKING_DIR GANGD_VERSIONS_DIR", onlyRunners,
		"With `park_memory`: `1`, the directory of the models' shared copies in RAM, and that of their files on disk. A " +
			"`launcher` that starts a container must pass on the first, and mount both directories at their host paths."},
	{"HOME USER LOGNAME", "",
		"Those of the ranks' user, unless the template sets them. If the user has no home directory, `HOME` is `NOMAD_TASK_DIR`. " +
			"A gang's own image gets only `HOME`, from its `/etc/passwd`."},
	{"TMPDIR", "",
		"A directory that is private to the lane, unless the template sets the variable or has a `launcher`. Containers use their `/tmp`."},
	{"XDG_CACHE_HOME", "",
		"The [tenant's cache](jobs.md#the-cache) on the node, in a lane that serves one tenant."},
	{"TRITON_CACHE_DIR TORCHINDUCTOR_CACHE_DIR TORCH_EXTENSIONS_DIR UV_PYTHON_INSTALL_DIR UV_LINK_MODE HF_TOKEN_PATH", "",
		"Defaults that adapt these tools to the tenant's cache."},
	{"HF_HOME TORCH_HOME PIP_CACHE_DIR UV_CACHE_DIR", "",
		"Directories in the tenant's cache, if `XDG_CACHE_HOME` stays in a home directory that has other tools' files."},
	{"PIP_BREAK_SYSTEM_PACKAGES", "",
		"`1` for a gang with a `setup` whose home directory or container ends with it, unless the variable is set."},
	{"GLOO_SOCKET_IFNAME", "",
		"The network interface with the node's `advertise_addr`, unless the variable is set or the ranks run in the template's `image`."},
	{"GANGD_PRIVATE_NETWORK NCCL_SOCKET_IFNAME", "",
		"With `private_network`: `1` and `lo`. `GLOO_SOCKET_IFNAME` is then always `lo` too."},
	{"ROLE_NAME PYTHONUNBUFFERED OMP_NUM_THREADS", "",
		"`default`, `1`, and `1` if the member has several ranks, unless the template sets them."},
	{"TORCHELASTIC_RESTART_COUNT TORCHELASTIC_MAX_RESTARTS TORCHELASTIC_USE_AGENT_STORE TORCH_NCCL_ASYNC_ERROR_HANDLING", onlyPrograms,
		"`0`, `0`, `False` and `1`, unless the template sets them."},
}

// notForRanks matches the other upper-case strings of the driver: variables that it reads, removes or sets for other programs.
var notForRanks = regexp.MustCompile(`^((NOMAD_|HYDRA_|APPTAINER|SINGULARITY|LD_|SIG).*|NCCL_.*_FILE|GANGD_(PARAM|GPU_)|(ADDR|PORT|PET)_|` +
	`PATH|(PYTHON|CUDA_)(HOME|PATH)|CONDA_PREFIX|VIRTUAL_ENV|PCI_BUS_ID|PET_(RDZV_BACKEND|STANDALONE)|GANGD_LAUNCHER|` +
	`TRITON_HOME|UV_PROJECT_ENVIRONMENT|XDG_DATA_HOME)$`)

func TestRankVariables_MatchTheDriver(t *testing.T) {
	inSource := append(slices.Clone(taskconfig.RunVariables), taskconfig.ParamPrefix)
	literal := regexp.MustCompile(`"([A-Z][A-Z_]{3,})"`)
	for _, dir := range []string{"../driver/keeper", "../driver/keeper/*", "../driver/lane", "../driver/task", "../../internal/node/runner"} {
		files, err := filepath.Glob(dir + "/*.go")
		if err != nil || len(files) == 0 {
			t.Fatalf("no files in %s: %v", dir, err)
		}
		for _, file := range slices.DeleteFunc(files, func(f string) bool { return strings.HasSuffix(f, "_test.go") }) {
			src, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			for _, m := range literal.FindAllStringSubmatch(string(src), -1) {
				inSource = append(inSource, m[1])
			}
		}
	}
	var described []string
	for _, v := range rankVariables {
		for name := range strings.FieldsSeq(v.names) {
			name = strings.TrimRight(name, "abcdefghijklmnopqrstuvwxyz") // strips a placeholder, such as "name" in GANGD_PARAM_name
			described = append(described, name)
			if !slices.Contains(inSource, name) {
				t.Errorf("the driver does not set %s", name)
			}
		}
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(inSource))) {
		if !slices.Contains(described, name) && !notForRanks.MatchString(name) {
			t.Errorf("add %s to rankVariables or notForRanks", name)
		}
	}
}
