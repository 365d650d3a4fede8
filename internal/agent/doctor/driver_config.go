package doctor

import (
	"maps"
	"slices"

	"github.com/gangd/gangd/internal/config/removed"
)

// RemovedDriverSettings names the nodes whose driver plugin is configured with a removed setting.
func RemovedDriverSettings(nodes []Node) []Finding {
	var findings []Finding
	names := namesByAttribute(nodes, removed.DriverAttribute)
	for _, message := range slices.Sorted(maps.Keys(names)) {
		findings = append(findings, Finding{Where: listSome(names[message]), Problem: message, Advice: "see docs/reference/releases.md"})
	}
	return findings
}
