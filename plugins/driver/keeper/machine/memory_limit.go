package machine

import (
	"encoding/json"
	"fmt"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// memoryLimit holds a lane's memory limit, and the policy that determines whether a gang may change it.
type memoryLimit struct {
	bytes  int64 // 0 means no limit
	policy *gang.OverridePolicy
}

// advice returns a message for an OOM kill that names the limit, and the setting that raises it. run is nil if the
// lane has no run.
func (l memoryLimit) advice(run *linkpb.Run) string {
	if l.bytes == 0 {
		return "the node ran out of memory, and the template sets no limit"
	}
	return fmt.Sprintf("the ranks of a member share a limit of %dMiB; %s", l.bytes>>20, l.remedy(run))
}

func (l memoryLimit) remedy(run *linkpb.Run) string {
	wanted := &gang.Overrides{Resources: gang.Need{MemoryMiB: 1}}
	if run.GetVideo() || l.policy.Check(run.GetTenant(), wanted) != nil {
		return "an operator must increase the template's memory"
	}
	var overrides gang.Overrides
	_ = json.Unmarshal(run.GetOverrides(), &overrides) // empty if the gang sets none
	attribute := gang.OverrideMemory
	if overrides.MemoryMaxMiB > 0 && int64(overrides.MemoryMaxMiB) == l.bytes>>20 {
		attribute = "memory_max"
	}
	if overrides.Jobspec != nil {
		return "increase the job's resources." + attribute
	}
	return "increase the gang's " + attribute
}
