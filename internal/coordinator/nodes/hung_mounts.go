package nodes

import (
	"fmt"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// maxNamedNodes limits the nodes that one condition lists. A file server's outage can affect all nodes.
const maxNamedNodes = 5

// HungMounts lists the network mounts that do not respond on the host with these GPUs. A silent host has none.
func (r *Registry) HungMounts(uuids []string) []string {
	for _, uuid := range uuids {
		if h := r.hosts[uuid]; h != nil && !h.silent {
			return h.hungMounts
		}
	}
	return nil
}

// HungMountNodes counts the nodes that have a hung mount.
func (r *Registry) HungMountNodes() int {
	count := 0
	for _, n := range r.nodes {
		if len(r.hungMountsOf(n)) > 0 {
			count++
		}
	}
	return count
}

func (r *Registry) hungMountsOf(n *node) []string {
	h := r.hostOf(n)
	if h == nil || n.removed {
		return nil
	}
	return r.HungMounts(h.uuids)
}

// MountConditions lists the network mounts that do not respond, each once. Their nodes stay in service,
// because only the gangs that use such a mount are affected.
func (r *Registry) MountConditions() []ganginfo.Condition {
	nodesByMount := make(map[string][]string)
	for _, id := range sortedKeys(r.nodes) {
		for _, mount := range r.hungMountsOf(r.nodes[id]) {
			nodesByMount[mount] = append(nodesByMount[mount], r.Name(id))
		}
	}
	var conditions []ganginfo.Condition
	for _, mount := range sortedKeys(nodesByMount) {
		conditions = append(conditions, ganginfo.Condition{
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
