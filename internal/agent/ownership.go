package agent

import (
	"context"
	"fmt"
	"slices"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/agent/doctor"
	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/coordinator/strays"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad"
)

// liveLanes lists the lanes that run on the nodes of the configured pool, sorted.
func (p *nomadPort) liveLanes(all nomad.Resync) (out []gang.LaneID) {
	inPool := make(map[string]bool)
	for _, n := range all.Nodes {
		inPool[n.ID] = p.inPool(n)
	}
	for _, l := range all.Lanes {
		if j := laneJob(l); j.Live() && !l.Gone && inPool[j.Node] {
			out = append(out, l.Lane)
		}
	}
	slices.Sort(out)
	return out
}

// reportMissingRecords explains why there is no leader, if Consul has no gang records although lanes are running.
func (c *checkup) reportMissingRecords() {
	if store := c.facts.Consul; store.Err == nil && (store.Leader == "" || store.LeaderIdle) && len(store.Gangs) == 0 && len(c.liveLanes) > 0 {
		c.facts.Conditions = append(c.facts.Conditions, strays.MissingRecords(c.liveLanes))
	}
}

// recordOwnership adds the leader's view of lanes that have no record to the facts.
func (c *checkup) recordOwnership(census *coordinator.Census) {
	c.facts.Ownership = doctor.Ownership{Installation: census.Installation, Orphans: make(map[gang.LaneID]gang.ID)}
	for id, run := range census.Orphans {
		c.facts.Ownership.Orphans[id] = run.Gang
	}
	// Omit the nodes that are full only because of lanes without a record. The findings about those lanes already
	// cover them, and are repairable.
	c.facts.Nodes = slices.DeleteFunc(c.facts.Nodes, func(n client.NodeStatus) bool {
		return n.State == client.NodeFull && slices.Contains(census.Withheld, n.ID)
	})
}

// confirmOrphans lists Nomad's jobs again if some have no lane record. A record is created before its job and deleted
// after it, so only a job that exists both before and after the census is an orphan.
func (c *checkup) confirmOrphans(ctx context.Context) {
	f := &c.facts
	if suspects := f.UnrecordedLanes(); len(suspects) > 0 {
		jobs, err := c.nomad.LaneJobIDs(ctx)
		c.warnUnconfirmed("nomad", "jobs", err)
		for _, id := range suspects {
			if jobs[id] == "" {
				delete(f.Nomad.Jobs, id)
			}
		}
	}
}

func (c *checkup) warnUnconfirmed(where, what string, err error) {
	if err != nil {
		c.skippedChecks = append(c.skippedChecks, client.Finding{Where: where, Problem: fmt.Sprintf("could not check for orphaned %s: %v", what, err), Advice: "run `gangd doctor` again"})
	}
}
