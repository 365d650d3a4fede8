package slurm

import "strings"

// arrayPrefix starts the names of the variables that gangd sets in an array.
const arrayPrefix = "SLURM_ARRAY_"

const useDefault = "give it a default, as in ${NAME:-VALUE}"

// replacements lists the variables that Slurm sets for a job, with what to do in their place. Other names that start
// with SLURM_ may be the user's own. SLURM_RESTART_COUNT is omitted, because Slurm also leaves it unset in a first run.
var replacements = []struct{ names, remedy string }{
	{"SLURM_JOB_ID SLURM_JOBID", "use $GANGD_GANG_ID"},
	{"SLURM_SUBMIT_DIR", "use $GANGD_FILES_DIR for the node's copy of the project, or $PWD without a project"},
	{"SLURM_NNODES SLURM_JOB_NUM_NODES", "use $GROUP_WORLD_SIZE"},
	{"SLURM_NODEID", "use $NODE_RANK"},
	{"SLURM_PROCID", "use $NODE_RANK with one process for each node, or $RANK with one for each GPU"},
	{"SLURM_LOCALID", "use 0 with one process for each node, or $LOCAL_RANK with one for each GPU"},
	{"SLURM_NTASKS SLURM_NPROCS", "use $GROUP_WORLD_SIZE with one process for each node, or $WORLD_SIZE with one for each GPU"},
	{"SLURM_NTASKS_PER_NODE SLURM_TASKS_PER_NODE", "use 1 with one process for each node, or $LOCAL_WORLD_SIZE with one for each GPU"},
	{"SLURM_NODELIST SLURM_JOB_NODELIST SLURM_STEP_NODELIST", "use $MASTER_ADDR for the first node, or the file $GANGD_HOSTFILE for all"},
	{"SLURM_LAUNCH_NODE_IPADDR", "use $MASTER_ADDR"},
	{"SLURM_GPUS", "use $GANGD_GPUS"},
	{"SLURM_GPUS_ON_NODE SLURM_GPUS_PER_NODE", "use $GANGD_GPUS_PER_NODE"},
	{"SLURM_JOB_GPUS SLURM_STEP_GPUS", "use $CUDA_VISIBLE_DEVICES"},
	{"SLURMD_NODENAME", "use $(hostname)"},
	{"SLURM_TMPDIR", "use $(mktemp -d)"},
	{"SLURM_CPUS_PER_TASK SLURM_CPUS_PER_GPU SLURM_CPUS_ON_NODE SLURM_JOB_CPUS_PER_NODE SLURM_GPUS_PER_TASK", useDefault},
	{"SLURM_MEM_PER_NODE SLURM_MEM_PER_CPU SLURM_MEM_PER_GPU SLURM_SUBMIT_HOST SLURM_CLUSTER_NAME", useDefault},
	{"SLURM_JOB_NAME SLURM_JOB_USER SLURM_JOB_ACCOUNT SLURM_JOB_PARTITION SLURM_JOB_QOS SLURM_STEP_ID", useDefault},
}

// variableProblem describes a read of a variable that the job lacks. It returns "" if the variable is not Slurm's.
func variableProblem(name string, format Format) string {
	if strings.HasPrefix(name, arrayPrefix+"TASK_") || name == arrayPrefix+"JOB_ID" {
		return "is set only in an array; " + setting(format, "array", "INDEXES")
	}
	for _, r := range replacements {
		for known := range strings.FieldsSeq(r.names) {
			if known == name {
				return "would be empty; " + strings.Replace(r.remedy, "NAME", name, 1)
			}
		}
	}
	return ""
}

// commandProblem describes a call of a command. It returns "" if the command is not Slurm's.
func commandProblem(name string, format Format) string {
	switch name {
	case "srun":
		return "is not available; remove it and its options, and for one task on each GPU, " + setting(format, "processes", "gpu")
	case "sbatch", "salloc":
		return "cannot submit to gangd; run the script itself, as in: gangd run -detach -- bash job.sh"
	case "scontrol":
		return "is not available; the first node's address is $MASTER_ADDR, and the file $GANGD_HOSTFILE lists all nodes"
	}
	return ""
}

// setting returns the instruction to set an attribute, in the job's own format.
func setting(format Format, attribute, value string) string {
	switch {
	case format == CommandLine:
		return "pass -" + attribute + " " + value
	case format == NomadJob:
		return "set the meta key gangd_" + attribute + ` = "` + value + `"`
	case attribute == "after":
		return `set after = ["` + value + `"]`
	}
	return "set " + attribute + ` = "` + value + `"`
}
