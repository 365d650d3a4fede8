package e2e

import (
	"fmt"
	"slices"
	"strings"

	nomadapi "github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/gang"
)

// awaitDoctorFinding runs gangd doctor against an agent until its findings contain the text.
func (c hostCluster) awaitDoctorFinding(agent *host, want string) {
	c.t.Helper()
	defer c.target.Store(c.target.Swap(agent))
	c.poll(waitTimeout, fmt.Sprintf("doctor on %s reports %q", agent.name, want), func() string {
		report, err := c.tryRun("gangd", "doctor")
		return missingUnless(err != nil && strings.Contains(withoutWarnings(report), want), "the output is %s", report)
	})
}

// scriptJobs lists the dispatched jobs of the survivors' scripts that match a filter.
func (c hostCluster) scriptJobs(filter string) (ids []string) {
	c.t.Helper()
	jobs, _, err := c.nomad.Jobs().List(&nomadapi.QueryOptions{Prefix: gang.LanePrefix + "tick-", Filter: `ParentID != "" and ` + filter})
	must(c.t, err)
	for _, j := range jobs {
		ids = append(ids, j.ID)
	}
	return ids
}

// requireDoctorPurgesLeftover cancels the script of a node that Nomad had marked disconnected, and requires that
// gangd doctor -fix removes its lane's job. Nomad may otherwise keep such a job pending for a year.
func (c hostCluster) requireDoctorPurgesLeftover(survivors []survivor, h *host) {
	s := survivors[slices.IndexFunc(survivors, func(s survivor) bool { return s.Name() == "script-"+h.name })]
	alive := fmt.Sprintf(`Status != "dead" and ID matches %q`, s.Members[0].Lane)
	if jobs := c.scriptJobs(alive); len(jobs) != 1 {
		c.t.Fatalf("the lane of %s has the jobs %v, want one", s.ID, jobs)
	}
	c.cancel(s.ID)
	c.poll(waitTimeout, "the lane's job is dead or purged", func() string {
		report, _ := c.tryRun("gangd", "doctor", "-fix")
		return missingUnless(len(c.scriptJobs(alive)) == 0, "doctor prints %s", report)
	})
}

// requireNoLeftovers requires that the leader itself purges the other pending lane jobs that testNodesCutOff left.
func (c hostCluster) requireNoLeftovers() {
	c.poll(2*waitTimeout, "no stopped lane job is pending", func() string {
		jobs := c.scriptJobs(`Stop == true and Status == "pending"`)
		return missingUnless(len(jobs) == 0, "found %v", jobs)
	})
}
