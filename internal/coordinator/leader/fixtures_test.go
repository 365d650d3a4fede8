package leader

import (
	"maps"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/coordinator/recovery"
	"github.com/gangd/gangd/internal/gang"
)

// simSpec returns a production gang with gpus GPUs in total, and perNode in each member.
func simSpec(gpus, perNode int) gang.Spec {
	return gang.Spec{Name: "sim", Template: "ddim", Tenant: "default", Tier: "production", GPUs: gpus, GPUsPerNode: perNode, InfraRetries: 50}
}

// gangRecords returns the Consul records of a single-member gang and its lane, in the given states.
func gangRecords(name string, state gang.State, lane gang.LaneState) map[string][]byte {
	spec := simSpec(8, 8)
	spec.Version = gang.SchemaVersion
	r := gang.Record{
		Version: gang.SchemaVersion, ID: gang.NewID(name, [5]byte{}), State: state, Seq: uint64(len(name)), Tenant: "default",
		Tier: "production", Template: "ddim", GPUs: 8, PerNode: 8, Attempt: 1,
	}
	l := gang.Lane{
		Version: gang.SchemaVersion, ID: gang.SealKey("").Installation().LaneID(r.ID, gang.Fence{}, 1, 0), State: lane, Node: "node-" + name, GPUs: []int{0, 1, 2, 3, 4, 5, 6, 7},
		Template: "ddim", Gang: r.ID, Attempt: 1, Job: "gangd.ddim." + name, Allocation: "alloc-" + name,
	}
	out := map[string][]byte{gang.SpecKey(r.ID): gang.Encode(&spec)}
	if lane != "" {
		r.Members = gang.Placement{{Node: l.Node, GPUs: l.GPUs, Lane: l.ID}}
		out[gang.LaneKey(l.Node, l.ID)] = gang.Encode(&l)
	}
	out[gang.RecordKey(r.ID)] = gang.Encode(&r)
	return out
}

// mergeRecords merges the maps into the list that a leader reads from Consul. An empty value deletes its key.
func mergeRecords(from ...map[string][]byte) []recovery.KV {
	all := make(map[string][]byte)
	for _, m := range from {
		maps.Copy(all, m)
	}
	var out []recovery.KV
	for _, prefix := range []string{"gangs/", "specs/", "lanes/"} {
		for _, key := range slices.Sorted(maps.Keys(all)) {
			if strings.HasPrefix(key, prefix) && len(all[key]) > 0 {
				out = append(out, recovery.KV{Key: key, Value: all[key]})
			}
		}
	}
	return out
}

func laneKeyOf(name string) string {
	return gang.LaneKey("node-"+name, gang.SealKey("").Installation().LaneID(gang.NewID(name, [5]byte{}), gang.Fence{}, 1, 0))
}
