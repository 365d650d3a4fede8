package launch

import "strconv"

// workerVariables tell Lightning and Accelerate that a launcher has already started one process for each GPU.
var workerVariables = []string{"LOCAL_RANK", "LOCAL_WORLD_SIZE", "TORCHELASTIC_RUN_ID"}

// adaptToSpawner edits the variables of a member's only rank, which starts the workers for its GPUs itself.
// torchrun takes the default of each option --NAME from PET_NAME.
func adaptToSpawner(env map[string]string, gpus int) {
	defaults := map[string]string{
		"PET_NPROC_PER_NODE": strconv.Itoa(gpus),
		"PET_NNODES":         env["GROUP_WORLD_SIZE"],
		"PET_NODE_RANK":      env["GROUP_RANK"],
		"PET_MASTER_ADDR":    env["MASTER_ADDR"],
		"PET_MASTER_PORT":    env["MASTER_PORT"],
	}
	for name, value := range defaults {
		if _, set := env[name]; !set && value != "" {
			env[name] = value
		}
	}
	if gpus == 1 { // the rank can be the worker
		return
	}
	for _, name := range workerVariables {
		delete(env, name)
	}
}
