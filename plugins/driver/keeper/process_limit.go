package keeper

import (
	"fmt"
	"strings"
)

// explainProcessLimit adds the process limit to a failure's text if the current run has reached that limit. Programs
// report it only as "Resource temporarily unavailable" or "can't start new thread".
func (r *ranks) explainProcessLimit(text string) string {
	if int64(r.group.RefusedForks()) <= r.refusedForks.Load() {
		return text
	}
	return strings.TrimSpace(fmt.Sprintf("[the lane reached its limit of %d processes and threads, set by the driver plugin's max_processes_per_gpu] %s",
		r.cfg.Limits().Processes, text))
}
