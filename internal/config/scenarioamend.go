package config

import (
	"slices"

	"github.com/hashicorp/hcl/v2"
)

// Clone returns a copy whose rules, nodes, node sets and pools can be changed. It shares the gangs and events.
func (s *Scenario) Clone() *Scenario {
	out := *s
	out.Rules.Tiers = slices.Clone(s.Rules.Tiers)
	out.Rules.Organizations = slices.Clone(s.Rules.Organizations)
	out.Rules.Tenants = slices.Clone(s.Rules.Tenants)
	out.Rules.Models = slices.Clone(s.Rules.Models)
	out.Nodes = slices.Clone(s.Nodes)
	out.Sets = slices.Clone(s.Sets)
	out.Capacity.Pools = slices.Clone(s.Capacity.Pools)
	return &out
}

// Amended returns a copy of the scenario with the changes in a file. The file's tier, organization, tenant, fairness,
// model and start blocks change only the settings that they name, and its node blocks add nodes. Invalid input returns
// a *ParseError.
func (s *Scenario) Amended(filename string, src []byte) (*Scenario, error) {
	file, diags := parse(filename, src)
	sources := map[string]*hcl.File{filename: file}
	if diags.HasErrors() {
		return nil, newParseError(diags, sources)
	}
	r := newScenarioReader()
	*r.scenario = *s.Clone()
	r.read(file.Body, nil, append(r.ruleBlocks(),
		blockSchema{kind: "start", read: r.start},
		blockSchema{kind: "node", label: "name", read: r.node})...)
	r.runDeferredChecks()
	if err := newParseError(r.diags, sources); err != nil {
		return nil, err
	}
	return r.scenario, nil
}
