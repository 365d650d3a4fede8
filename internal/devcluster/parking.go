package devcluster

import (
	"fmt"

	nomadapi "github.com/hashicorp/nomad/api"
)

// maxParkMiB lets a simulated node hold one parking lane for each GPU.
const maxParkMiB = 64 << 10

// enableParking gives a template's lanes that much more memory, as park_memory. The jobspec cannot
// take it as a variable, because earlier drivers reject the attribute even if it is null.
func enableParking(job *nomadapi.Job, mib int) {
	task := job.TaskGroups[0].Tasks[0]
	task.Config["park_memory"] = fmt.Sprintf("%dMiB", mib)
	*task.Resources.MemoryMB += mib
}
