package shape

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

// defaultRequire is the topology level required of gangs that do not name one.
type defaultRequire struct {
	// name is a level or gang.RequireNone.
	name string
	// Level is the level's index. It is -1 while one domain has all GPUs, so that a requirement that excludes nothing
	// does not slow down searches.
	Level int
}

// ResolveDefault returns the level required of gangs that do not name one.
func (f Feasibility) ResolveDefault(c contract.Config) defaultRequire {
	d := defaultRequire{name: cmp.Or(c.Require, gang.RequireNone)}
	d.Level, _ = f.Cluster.Level(d.name)
	domains := 0
	f.Placer.Descend(f.Cluster.Root(), -1, d.Level,
		func(in *cluster.Domain) bool {
			return domains < 2 && slices.ContainsFunc(f.Cluster.Models(), func(model string) bool { return in.GPUs(cluster.Total, model) > 0 })
		},
		func(*cluster.Domain) { domains++ })
	if domains < 2 {
		d.Level = -1
	}
	return d
}

// SetLevels sets a request's topology levels from a gang's spec. The request's Members must be set. If an accepted
// gang requires a level that the cluster no longer has, SetLevels stores its name in Missing.
func (f Feasibility) SetLevels(r *placement.Request, g contract.Gang) error {
	topology := g.Spec.Topology
	r.Require = -1
	r.Narrowest = len(f.Cluster.Levels()) - 1
	require, known := f.Cluster.Level(topology.Require)
	switch {
	case known:
		r.Require = require
	case topology.Require == "" && r.Members > 1:
		r.Require = f.Require.Level
	case topology.Require == "" || topology.Require == gang.RequireNone:
	case g.Accepted:
		r.Missing = topology.Require
	default:
		return f.unknownLevel("require", topology.Require)
	}
	if prefer, known := f.Cluster.Level(topology.Prefer); known {
		r.Narrowest = max(prefer, r.Require)
	} else if topology.Prefer != "" && !g.Accepted {
		return f.unknownLevel("prefer", topology.Prefer)
	}
	return nil
}

func (f Feasibility) unknownLevel(field, name string) error {
	return gang.UnknownLevel.Refuse("topology."+field, "the cluster has no level %q: it has %s, widest first", name, strings.Join(f.Cluster.Levels(), ", "))
}

// suggestWiderLevel describes the narrowest wider requirement with which a request fits. It returns "" if there is none.
func (f Feasibility) suggestWiderLevel(r placement.Request, fits func(placement.Request) bool) string {
	for r.Require >= 0 {
		r.Require--
		if !fits(r) {
			continue
		}
		name := gang.RequireNone
		if r.Require >= 0 {
			name = f.Cluster.Levels()[r.Require]
		}
		if name == f.Require.name {
			return "no topology.require"
		}
		return fmt.Sprintf("topology.require = %q", name)
	}
	return ""
}
