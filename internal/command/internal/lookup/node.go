package lookup

import (
	"fmt"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/display"
)

// Node returns the node with a name, an ID or a unique ID prefix.
func Node(nodes []client.NodeStatus, name string) (client.NodeStatus, error) {
	ambiguous := &AmbiguousError{Noun: "nodes", Prefix: name}
	var found client.NodeStatus
	for _, n := range nodes {
		if n.Name == name || n.ID == name {
			return n, nil
		}
		if !strings.HasPrefix(n.ID, name) {
			continue
		}
		found = n
		ambiguous.Total++
		if ambiguous.Total <= MaxCandidates {
			ambiguous.Candidates = append(ambiguous.Candidates, display.Clean(n.ID+"  "+n.Name))
		}
	}
	switch ambiguous.Total {
	case 0:
		return found, fmt.Errorf("no node matches the name or ID prefix %q", name)
	case 1:
		return found, nil
	}
	return found, ambiguous
}
