package nodes

import (
	"fmt"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

// maxNamedNodes bounds the nodes that one condition lists. A file server's outage can affect all of them.
const maxNamedNodes = 5

// MountConditions lists the network mounts that do not respond, each once. Their nodes stay in service,
// because only the gangs that use such a mount are affected.
func (r *Registry) MountConditions() []gang.Condition {
	nodesByMount := make(map[string][]string)
	for _, id := range sortedIDs(r.nodes) {
		h := r.hostOf(r.nodes[id])
		if h == nil || h.silent || r.nodes[id].gone {
			continue
		}
		for _, mount := range h.hungMounts {
			nodesByMount[mount] = append(nodesByMount[mount], r.Name(id))
		}
	}
	var conditions []gang.Condition
	for _, mount := range sortedIDs(nodesByMount) {
		conditions = append(conditions, gang.Condition{
			Where:   "mount " + mount,
			Problem: fmt.Sprintf("it does not respond on %s, so gangs that use it are blocked", listNodes(nodesByMount[mount])),
			Remedy:  "check its file server and the network path to it",
		})
	}
	return conditions
}

func listNodes(names []string) string {
	slices.Sort(names)
	if len(names) <= maxNamedNodes {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNamedNodes], ", "), len(names)-maxNamedNodes)
}
