package nomad

import (
	"fmt"
	"net/url"

	"github.com/hashicorp/nomad/api"
)

// addUIBlock sets what Nomad's web UI shows on the page of a lane's job. It keeps the template's links. Nomad before
// 1.8 ignores the block.
func addUIBlock(job *api.Job, req LaneRequest, agentURL string) {
	job.UI = &api.JobUIConfig{
		Description: fmt.Sprintf("A gangd lane with %d GPU(s). It runs one gang at a time, or is idle: "+
			"the task's latest event says which. To stop a gang, use `gangd cancel`.", len(req.UUIDs)),
		Links: value(job.UI).Links,
	}
	if agentURL != "" {
		job.UI.Links = append(job.UI.Links,
			&api.JobUILink{Label: "Node in the gangd console", URL: agentURL + "/ui/cluster/nodes/" + url.PathEscape(req.Node)},
			&api.JobUILink{Label: "Gangs and queue", URL: agentURL + "/ui/cluster/gangs"})
	}
}
