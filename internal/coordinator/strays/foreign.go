package strays

import (
	"fmt"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// ForeignLane reports whether a lane has no record, and its ID lacks this installation's prefix. Such a lane is never
// stopped, purged or refused, because its records may be under another Consul prefix, or in a snapshot.
func (t *Tracker) ForeignLane(id gang.LaneID) bool {
	return t.lanes.Get(id) == nil && !t.owns(id)
}

// Displaced returns a condition if this agent must not lead, and otherwise nil. It must not lead if it has no records
// while its nodes run foreign lanes. Those nodes would follow it, and abandon their real leader.
func (t *Tracker) Displaced() *ganginfo.Condition {
	if !t.gangs.Empty() || t.lanes.Count() > 0 {
		return nil
	}
	if lanes := t.foreignOnNodes(); len(lanes) > 0 {
		return new(MissingRecords(lanes))
	}
	return nil
}

// foreignOnNodes lists the live foreign lanes in this installation's node pool.
func (t *Tracker) foreignOnNodes() (out []gang.LaneID) {
	for node, lanes := range t.onNode {
		if t.engine.Cluster().Node(node) == nil {
			continue
		}
		for id := range lanes {
			if t.orphans[id] == nil {
				out = append(out, id)
			}
		}
	}
	slices.Sort(out)
	return out
}

// Conditions reports the foreign lanes that keep nodes from taking gangs.
func (t *Tracker) Conditions() []ganginfo.Condition {
	lanes := t.foreignOnNodes()
	if len(lanes) == 0 {
		return nil
	}
	return []ganginfo.Condition{{
		Where:   "nomad",
		Problem: fmt.Sprintf("nodes take no gangs because they run lanes of another installation that have no record here (%s)", summarizeLanes(lanes)),
		Remedy:  "give each installation its own nomad.node_pool, or restore the Consul snapshot with their records; " + stopCommand(lanes),
	}}
}

// MissingRecords returns the condition for an empty store while Nomad runs the given lanes, which must be sorted.
func MissingRecords(lanes []gang.LaneID) ganginfo.Condition {
	return ganginfo.Condition{
		Where:   "consul",
		Problem: fmt.Sprintf("Consul has no records under consul.prefix, but Nomad runs lanes on gangd's nodes (%s), so this agent waits and does not lead", summarizeLanes(lanes)),
		Remedy: "check this agent's consul.prefix, consul.address and nomad.node_pool; " +
			"if they are right, restore the snapshot with `consul snapshot restore`; " + stopCommand(lanes),
	}
}

func summarizeLanes(lanes []gang.LaneID) string {
	if len(lanes) == 1 {
		return string(lanes[0])
	}
	return fmt.Sprintf("%s and %d more", lanes[0], len(lanes)-1)
}

// stopCommand returns a shell command that stops the lanes. It selects jobs by their installation's prefix, which
// leaves other installations alone and keeps the command short.
func stopCommand(lanes []gang.LaneID) string {
	const anyID = "[0-9a-v]+"
	var patterns []string
	for _, id := range lanes {
		pattern := anyID
		// Accept only the characters of a real prefix. Anyone who can register a job chooses its ID, and an operator
		// pastes this text into a shell.
		if prefix := string(id.Installation()); prefix != "" && strings.Trim(prefix, "0123456789abcdefghijklmnopqrstuv") == "" {
			pattern = prefix + "-" + anyID
		}
		patterns = append(patterns, pattern)
	}
	slices.Sort(patterns)
	return fmt.Sprintf("to discard their work instead, run `nomad job status | grep -oE '^gangd[.][^ ]*[.](%s)(/[^ ]*)? ' | xargs -n1 nomad job stop -purge -detach -yes`",
		strings.Join(slices.Compact(patterns), "|"))
}
