package agent

import (
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/agent/doctor"
	"github.com/gangd/gangd/internal/fleet/capacity"
	"github.com/gangd/gangd/internal/nomad"
)

// uploadsJobWarnings says where nomad.UploadsJob is missing. guarded and err are the results of GuardedNodes.
func uploadsJobWarnings(pools []capacity.Pool, nodes []nomad.Node, guarded map[string]bool, err error) (out []doctor.Finding) {
	const problem = "job " + nomad.UploadsJob + " is not running%s, so scale-in can discard partial output and logs"
	switch {
	case err != nil:
		return []doctor.Finding{{Where: "nomad", Problem: fmt.Sprintf("could not check job %s: %v", nomad.UploadsJob, err), Do: "run `gangd doctor` again"}}
	case guarded == nil:
		return []doctor.Finding{{Where: "nomad", Problem: fmt.Sprintf(problem, ""), Do: "run `nomad job run uploads.nomad.hcl` in share/gangd/autoscaler"}}
	}
	for _, p := range pools {
		i := slices.IndexFunc(nodes, func(n nomad.Node) bool {
			return n.Class == p.NodeClass && n.Status == nomad.NodeReady && n.Eligible && !guarded[n.ID]
		})
		if i >= 0 {
			out = append(out, doctor.Finding{Where: "pool " + p.Name, Problem: fmt.Sprintf(problem, " on node "+nodes[i].Name),
				Do: "upgrade the plugins of the pool's nodes, or see `nomad job status " + nomad.UploadsJob + "`"})
		}
	}
	return out
}
