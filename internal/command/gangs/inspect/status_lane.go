package inspect

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/gang"
)

// laneFields returns the key-value rows for the overrides that affect a gang's lanes.
func laneFields(o *client.Overrides) [][2]string {
	if o == nil {
		return nil
	}
	var resources, constraints, volumes []string
	add := func(format string, amount int) {
		if amount > 0 {
			resources = append(resources, fmt.Sprintf(format, amount))
		}
	}
	add("cpu %d MHz", o.Resources.CPUMHz)
	add("cores %d", o.Resources.Cores)
	add("memory %d MiB", o.Resources.MemoryMiB)
	add("memory_max %d MiB", o.MemoryMaxMiB)
	for _, c := range o.Constraints {
		constraints = append(constraints, strings.TrimSpace(c.Attribute+" "+cmp.Or(c.Operator, "=")+" "+c.Value))
	}
	for _, v := range o.Volumes {
		text := v.Source + " at " + cmp.Or(v.Destination, gang.VolumePath(v.Source))
		if v.ReadOnly {
			text += " (read-only)"
		}
		volumes = append(volumes, text)
	}
	processes := map[string]string{"gpu": "one per GPU", "node": "one per member"}[o.Processes]
	return [][2]string{
		{"Per member", strings.Join(resources, ", ")}, {"Processes", processes},
		{"Constraints", strings.Join(constraints, "; ")}, {"Volumes", strings.Join(volumes, ", ")},
	}
}

func portTable(g client.Gang) string {
	rows := [][]string{{"Member", "Label", "Address"}}
	for _, m := range g.Lanes {
		for _, label := range slices.Sorted(maps.Keys(m.Ports)) {
			rows = append(rows, []string{fmt.Sprint(m.Member), label, m.Ports[label]})
		}
	}
	if len(rows) == 1 {
		return ""
	}
	return display.Table(rows)
}
