package doctor

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

const (
	supportedHosts = "see docs/operate/install.md#supported-hosts"
	maxNamesShown  = 3
)

// Findings reports the nodes that refuse to run a template, because they cannot isolate its tenants.
func (i Isolation) Findings() []client.Finding {
	return i.describeNodes("cannot run", gang.Isolation.ErrorAttributes)
}

// weakNodes reports the nodes that cannot fully isolate a template's tenants, but run it anyway because of
// allow_weak_isolation.
func (i Isolation) weakNodes() []client.Finding {
	return i.describeNodes("allow_weak_isolation applies to", gang.Isolation.RiskAttributes)
}

// describeNodes reports the node attributes that concern a template. It groups the nodes by the attribute's text,
// since a cluster's nodes usually have the same kernel.
func (i Isolation) describeNodes(prefix string, attributesOf func(gang.Isolation) []string) (out []client.Finding) {
	templates := make(map[string][]string) // template names, keyed by node attribute
	for _, name := range slices.Sorted(maps.Keys(i.Templates)) {
		for _, attribute := range attributesOf(i.Templates[name].Needs) {
			templates[attribute] = append(templates[attribute], name)
		}
	}
	for _, attribute := range slices.Sorted(maps.Keys(templates)) {
		nodes := namesByAttribute(i.Nodes, attribute)
		for _, text := range slices.Sorted(maps.Keys(nodes)) {
			problem := fmt.Sprintf("%s %s: %s", prefix, abbreviateList(templates[attribute]), text)
			out = append(out, client.Finding{Where: abbreviateList(nodes[text]), Problem: problem, Advice: supportedHosts})
		}
	}
	return out
}

// namesByAttribute returns the sorted names of the ready nodes that have an attribute, keyed by the attribute's value.
func namesByAttribute(nodes []Node, attribute string) map[string][]string {
	names := make(map[string][]string)
	for _, n := range nodes {
		if value := n.Attributes[attribute]; value != "" && n.Ready {
			names[value] = append(names[value], n.Name)
		}
	}
	for _, group := range names {
		slices.Sort(group)
	}
	return names
}

func abbreviateList(names []string) string {
	if len(names) <= maxNamesShown {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNamesShown], ", "), len(names)-maxNamesShown)
}
