package config

import (
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"

	"github.com/gangd/gangd/internal/config/decode"
	"github.com/gangd/gangd/internal/gang"
)

// Topology names the levels of the cluster, widest first. A node's domain at
// a level is the value of its metadata key MetaPrefix + level in Nomad.
type Topology struct {
	Levels     []string
	MetaPrefix string
}

// AllLevels returns Levels with the datacenter level prepended, unless Levels already has it.
func (t Topology) AllLevels() []string {
	if slices.Contains(t.Levels, gang.LevelDatacenter) {
		return t.Levels
	}
	return append([]string{gang.LevelDatacenter}, t.Levels...)
}

func (r *agentReader) topology(b *hcl.Block) {
	a := r.agent
	found := r.read(b.Body, []attribute{
		{name: "levels", set: decode.Into(&a.Topology.Levels, levelNames), def: `["spine", "leaf"]`,
			doc: "The names of 1 to 8 network levels above the node, widest first. The level `datacenter` is added above them unless it " +
				"is listed. A name has up to 40 of `a-z`, `0-9`, `_` and `-`, starts with a letter, and cannot be `node`."},
		{name: "meta_prefix", set: nonEmptyText(&a.Topology.MetaPrefix), def: `"gangd_"`,
			doc: "This prefix, followed by a level's name, is the key of the Nomad node metadata that names the node's domain, such as " +
				"`gangd_leaf`."},
		{name: "require", set: nonEmptyText(&a.Rules.Require), def: `"datacenter"`,
			doc: "The `topology.require` of gangs that set none. `none` lets them span datacenters."},
	})
	if a.Rules.Require != "" && !found.invalid["levels"] {
		r.checkRequiredLevel(a.Rules.Require, found.at["require"])
	}
}

func (r *agentReader) checkRequiredLevel(level string, at hcl.Range) {
	if levels := r.agent.Topology.AllLevels(); level != gang.RequireNone && !slices.Contains(levels, level) {
		r.errorf("require", at, "Unknown level %q: the topology has %s, widest first.", level, strings.Join(levels, ", "))
	}
}
