package doctor

import (
	"maps"
	"slices"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/config/removed"
)

// RemovedDriverSettings names the nodes whose driver plugin is configured with a removed setting.
func RemovedDriverSettings(nodes []Node) []client.Finding {
	var findings []client.Finding
	names := namesByAttribute(nodes, removed.DriverAttribute)
	for _, message := range slices.Sorted(maps.Keys(names)) {
		findings = append(findings, client.Finding{Where: abbreviateList(names[message]), Problem: message, Advice: "see docs/reference/releases.md"})
	}
	return findings
}
