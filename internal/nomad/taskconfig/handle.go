package taskconfig

// HandlesAttribute is the node attribute of a driver that runs handles.
const HandlesAttribute = "driver.gang.handles"

// HandleMarker is the attribute that makes a task a handle, and not a lane.
const HandleMarker = "gpus"

// HandleAttributes are those of a gang file that are not among Attributes. The driver only lets them pass:
// the leader reads them from the job, and refuses those that cannot work.
var HandleAttributes = []string{
	"after", "after_any", "array", "checkpoint", "constraints", "cores", "cpu", "elastic", "estimate", "files", "finish_timeout",
	"gpu", "gpu_memory", "gpus", "gpus_per_node", "idle_timeout", "image_auth", "infra_retries", "inputs", "labels", "lost_after",
	"max_run", "memory", "memory_max", "model", "name", "nodes", "params", "ports", "preemptible", "reuse", "secret_env",
	"start_timeout", "step_timeout", "template", "tenant", "tier", "topology", "volumes", "work_dir",
}
