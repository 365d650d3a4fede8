package coordinator

import (
	"fmt"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

// A lane is foreign if no record names it and it lacks this installation's stamp. It is never
// stopped, purged or refused: its records may be under another prefix, or in a snapshot.

// ForeignLane reports whether a lane is foreign.
func (v View) ForeignLane(id gang.LaneID) bool {
	return v.core.lanes.get(id) == nil && !v.core.strays.owns(id)
}

// Displaced returns the reason why this agent must not lead, or nil: it has no records, and its
// nodes run foreign lanes. Nodes that followed it would desert their real leader.
func (v View) Displaced() *gang.Condition {
	if len(v.core.gangs.all())+len(v.core.gangs.damaged)+v.core.lanes.count() > 0 {
		return nil
	}
	if lanes := v.foreignOnNodes(); len(lanes) > 0 {
		return new(MissingRecords(lanes))
	}
	return nil
}

// foreignOnNodes lists the live foreign lanes in this installation's node pool.
func (v View) foreignOnNodes() (out []gang.LaneID) {
	for node, lanes := range v.core.strays.onNode {
		if v.core.engine.Cluster().Node(node) == nil {
			continue
		}
		for id := range lanes {
			if v.core.strays.orphans[id] == nil {
				out = append(out, id)
			}
		}
	}
	slices.Sort(out)
	return out
}

func (v View) foreignConditions() []gang.Condition {
	lanes := v.foreignOnNodes()
	if len(lanes) == 0 {
		return nil
	}
	return []gang.Condition{{
		Where:   "nomad",
		Problem: fmt.Sprintf("nodes take no gangs because they run lanes of another installation or an older release that have no record here (%s)", sample(lanes)),
		Remedy:  "give each installation its own nomad.node_pool, or restore the Consul snapshot with their records; " + stopCommand(lanes),
	}}
}

// MissingRecords describes an empty store beside live lanes, which must be sorted.
func MissingRecords(lanes []gang.LaneID) gang.Condition {
	return gang.Condition{
		Where:   "consul",
		Problem: fmt.Sprintf("Consul has no records under consul.prefix, but Nomad runs lanes on gangd's nodes (%s), so this agent waits and does not lead", sample(lanes)),
		Remedy:  "check this agent's consul.prefix, consul.address and nomad.node_pool; if they are right, restore the snapshot with `consul snapshot restore`; " + stopCommand(lanes),
	}
}

func sample(lanes []gang.LaneID) string {
	if len(lanes) == 1 {
		return string(lanes[0])
	}
	return fmt.Sprintf("%s and %d more", lanes[0], len(lanes)-1)
}

// stopCommand selects jobs by stamp, which spares other installations and keeps the command short.
func stopCommand(lanes []gang.LaneID) string {
	const unstamped = "[0-9a-v]+"
	var patterns []string
	for _, id := range lanes {
		pattern := unstamped
		// Anyone who can register a job chooses its ID, and this text is pasted into a shell.
		if stamp := string(id.Installation()); stamp != "" && strings.Trim(stamp, "0123456789abcdefghijklmnopqrstuv") == "" {
			pattern = stamp + "-" + unstamped
		}
		patterns = append(patterns, pattern)
	}
	slices.Sort(patterns)
	return fmt.Sprintf("to discard their work instead, run `nomad job status | grep -oE '^gangd[.][^ ]*[.](%s)(/[^ ]*)? ' | xargs -n1 nomad job stop -purge -detach -yes`",
		strings.Join(slices.Compact(patterns), "|"))
}
