package launch

import (
	"cmp"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

// workerVariables describe one of torchrun's workers. Lightning starts no workers if it finds LOCAL_RANK or
// TORCHELASTIC_RUN_ID, and Accelerate then uses one GPU. PyTorch binds NCCL to the GPU that LOCAL_RANK names, even if
// all workers have inherited the same value. With WORLD_SIZE but no LOCAL_RANK, Accelerate up to 1.12 uses only the CPU.
var workerVariables = []string{
	"RANK", "WORLD_SIZE", "LOCAL_RANK", "LOCAL_WORLD_SIZE", "ROLE_NAME", "ROLE_RANK", "ROLE_WORLD_SIZE",
	"TORCHELASTIC_RUN_ID", "TORCHELASTIC_RESTART_COUNT", "TORCHELASTIC_MAX_RESTARTS", "TORCHELASTIC_USE_AGENT_STORE",
}

// rendezvousVariables are the defaults of torchrun's options for joining nodes.
var rendezvousVariables = []string{
	"PET_NNODES", "PET_MASTER_ADDR", "PET_MASTER_PORT", "PET_STANDALONE", "PET_RDZV_BACKEND", "PET_RDZV_ENDPOINT",
}

// omits reports whether the ranks start without one of torchrun's variables, unless the gang's env sets it.
// It is still a run variable, which args, env and files can refer to.
func (d *RunDraft) omits(name string) bool {
	if d.Lane.Resident() || !gang.IsTorchrunVariable(name) {
		return false
	}
	if value, set := d.Lane.Env[name]; set && value == "" {
		return true // the template removes it
	}
	if d.Lane.GPUsPerRank() == 1 || !slices.Contains(workerVariables, name) {
		return false
	}
	if job := d.Overrides.Jobspec; job != nil && job.OmitWorkerEnv {
		return !slices.Contains(job.KeepEnv, name)
	}
	return d.Overrides.SpawnsWorkers
}

// withoutOmitted returns the NAME=VALUE pairs in env, except for the variables that omits selects.
func (d *RunDraft) withoutOmitted(env []string) []string {
	return slices.DeleteFunc(slices.Clone(env), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return d.omits(name)
	})
}

// isRemoval reports whether a NAME=VALUE pair removes one of torchrun's variables, or the default of an option.
func isRemoval(variable string) bool {
	name, value, _ := strings.Cut(variable, "=")
	return value == "" && (gang.IsTorchrunVariable(name) || strings.HasPrefix(name, "PET_"))
}

// addTorchrunDefaults sets the variables that make torchrun, without options, join the other members. torchrun takes
// the default of each option --NAME from PET_NAME. Package launchers applies the same variables to other launchers.
//
// With spawns_workers, every launcher must join. Otherwise PET_NNODES is the range "1:MEMBERS": a launcher without
// options still joins all members, but torchrun --standalone runs alone, as it does under Nomad.
func (d *RunDraft) addTorchrunDefaults(env map[string]string) {
	if d.Lane.Resident() || d.Lane.Ranks() > 1 {
		return
	}
	current := func(name string) string { return cmp.Or(d.Overrides.Env[name], env[name]) }
	members := current("GROUP_WORLD_SIZE")
	defaults := map[string]string{
		"PET_NNODES":      members,
		"PET_NODE_RANK":   current("GROUP_RANK"),
		"PET_MASTER_ADDR": current("MASTER_ADDR"),
		"PET_MASTER_PORT": current("MASTER_PORT"),
	}
	addsEndpoint := d.Run.GetWorld() > 1 && !d.configuresRendezvous()
	switch {
	case d.Overrides.SpawnsWorkers:
		defaults["PET_NPROC_PER_NODE"] = strconv.Itoa(len(d.Lane.GPUs))
	case addsEndpoint:
		defaults["PET_NNODES"] = "1:" + members
	default:
		return
	}
	if addsEndpoint { // Accelerate passes its own --master-port to torchrun, and the endpoint takes precedence
		defaults["PET_RDZV_ENDPOINT"] = net.JoinHostPort(current("MASTER_ADDR"), current("MASTER_PORT"))
	}
	for name, value := range defaults {
		if _, set := env[name]; !set && value != "" {
			env[name] = value
		}
	}
}

// configuresRendezvous reports whether the gang or its template tells torchrun which nodes to join.
func (d *RunDraft) configuresRendezvous() bool {
	return slices.ContainsFunc(rendezvousVariables, func(name string) bool {
		_, set := d.Program.LookupEnv(name)
		return set
	})
}
