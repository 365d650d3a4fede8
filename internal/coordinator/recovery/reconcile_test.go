package recovery

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

// gangRecords returns the Consul records of a single-member gang and its lane, in the given states.
func gangRecords(name string, state gang.State, lane gang.LaneState) map[string][]byte {
	spec := gang.Spec{Name: "sim", Template: "ddim", Tenant: "default", Tier: "production", GPUs: 8, GPUsPerNode: 8}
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

// records merges the maps into the list that a leader reads from Consul. An empty value deletes its key.
func records(from ...map[string][]byte) []KV {
	all := make(map[string][]byte)
	for _, m := range from {
		maps.Copy(all, m)
	}
	var out []KV
	for _, prefix := range Prefixes() {
		for _, key := range slices.Sorted(maps.Keys(all)) {
			if strings.HasPrefix(key, prefix) && len(all[key]) > 0 {
				out = append(out, KV{Key: key, Value: all[key]})
			}
		}
	}
	return out
}

func laneKeyOf(name string) string {
	return gang.LaneKey("node-"+name, gang.SealKey("").Installation().LaneID(gang.NewID(name, [5]byte{}), gang.Fence{}, 1, 0))
}

func (h Inheritance) String() string {
	var out []string
	for _, g := range h.Gangs {
		out = append(out, fmt.Sprintf("%s %s", strings.TrimSuffix(string(g.ID), "-00000000"), g.State))
	}
	for _, l := range h.Lanes {
		out = append(out, fmt.Sprintf("%s:%s", strings.TrimPrefix(l.Node, "node-"), l.State))
	}
	for _, c := range h.Repairs {
		out = append(out, "write "+c.Key[:5])
	}
	for _, d := range h.Damages {
		out = append(out, "aside "+d.Key[:5])
	}
	return strings.Join(out, ", ")
}

// One of three gangs has a corrupt record, and only that gang is affected.
func TestReconcile_SkipsCorruptRecord(t *testing.T) {
	const others = "a queued, c running"
	for _, c := range []struct {
		name  string
		state gang.State
		lane  gang.LaneState
		key   string // the key to corrupt
		value string // its new value; "" deletes it
		want  string
	}{
		{"no corruption", gang.Running, gang.LaneBusy, "x", "", "a queued, b running, c running, b:busy, c:busy"},
		{"truncated gang record", gang.Running, gang.LaneBusy, "gangs/b-00000000", `{"v":1,"id":"b-0`, others + ", b:busy, c:busy, aside gangs"},
		{"gang record with an invalid state", gang.Queued, "", "gangs/b-00000000", `{"v":1,"id":"b-00000000","state":"asleep","gpus":8}`, others + ", c:busy, aside gangs"},
		{"gang record without GPUs", gang.Queued, "", "gangs/b-00000000", `{"v":1,"id":"b-00000000","state":"queued"}`, others + ", c:busy, aside gangs"},
		{"gang record under the wrong key", gang.Queued, "", "gangs/b-00000000", string(gangRecords("a", gang.Queued, "")["gangs/a-00000000"]), others + ", c:busy, aside gangs"},
		{"corrupt specification of a queued gang", gang.Queued, "", "specs/b-00000000", `{}`, others + ", c:busy, aside specs, aside gangs"},
		{"missing specification of a queued gang", gang.Queued, "", "specs/b-00000000", "", others + ", c:busy, aside gangs"},
		{"corrupt specification of a recovering gang", gang.Recovering, gang.LaneClosing, "specs/b-00000000", `null`, others + ", b:closing, c:busy, aside specs, aside gangs"},
		{"corrupt specification of a running gang", gang.Running, gang.LaneBusy, "specs/b-00000000", `[]`, "a queued, b running, c running, b:busy, c:busy, aside specs"},
		{"corrupt lane of a running gang", gang.Running, gang.LaneBusy, laneKeyOf("b"), `{"v":1,"gpus":[-1]}`, "a queued, b preempting, c running, c:busy, b:lost, write gangs, write lanes, aside lanes"},
		{"corrupt lane of a launching gang", gang.Launching, gang.LaneOpening, laneKeyOf("b"), `nonsense`, "a queued, b preempting, c running, c:busy, b:lost, write gangs, write lanes, aside lanes"},
		{"corrupt lane of a finishing gang", gang.Finishing, gang.LaneClosing, laneKeyOf("b"), `nonsense`, "a queued, b finishing, c running, c:busy, b:lost, write lanes, aside lanes"},
		{"corrupt lane of a gang that has ended", gang.Succeeded, gang.LaneIdle, laneKeyOf("b"), `nonsense`, "a queued, b succeeded, c running, c:busy, aside lanes"},
		{"corrupt lane that no gang names", gang.Queued, "", laneKeyOf("b"), `nonsense`, "a queued, b queued, c running, c:busy, aside lanes"},
	} {
		t.Run(c.name, func(t *testing.T) {
			got, err := Reconcile(records(gangRecords("a", gang.Queued, ""), gangRecords("b", c.state, c.lane), gangRecords("c", gang.Running, gang.LaneBusy),
				map[string][]byte{c.key: []byte(c.value)}), upgradedAt)
			if err != nil || got.String() != c.want {
				t.Errorf("got  %v, %v\nwant %s", got, err, c.want)
			}
		})
	}
}

// A member that finishes early passes its lane to another gang, but its own record still names the lane. If the
// lane's record is corrupt, only the other gang is affected.
func TestReconcile_CorruptLaneAffectsOnlyItsLatestGang(t *testing.T) {
	first := gangRecords("a", gang.Running, gang.LaneBusy)
	next := gangRecords("bb", gang.Running, gang.LaneBusy)
	key := gang.RecordKey(gang.NewID("bb", [5]byte{}))
	lane := laneKeyOf("a")
	r, err := gang.DecodeRecord(key, next[key])
	if err != nil {
		t.Fatal(err)
	}
	r.Members[0].Node = "node-a"
	r.Members[0].Lane = gang.SealKey("").Installation().LaneID(gang.NewID("a", [5]byte{}), gang.Fence{}, 1, 0)
	r.Times.Decided = 1
	delete(next, laneKeyOf("bb"))
	got, err := Reconcile(records(first, next, map[string][]byte{key: gang.Encode(r), lane: []byte("{")}), upgradedAt)
	if want := "a running, bb preempting, a:lost, write gangs, write lanes, aside lanes"; err != nil || got.String() != want {
		t.Errorf("got  %v, %v\nwant %s", got, err, want)
	}
}

// A gang has finished with a lane, which is closed so that the next gang's lane can have its GPUs. The GPUs then
// belong to the next gang, even if the first gang's record still names the corrupt lane.
func TestReconcile_CorruptLaneDoesNotClaimReassignedGPUs(t *testing.T) {
	first := gangRecords("a", gang.Finishing, gang.LaneClosing)
	next := gangRecords("bb", gang.Launching, gang.LaneOpening)
	id := gang.NewID("bb", [5]byte{})
	r, err := gang.DecodeRecord(gang.RecordKey(id), next[gang.RecordKey(id)])
	if err != nil {
		t.Fatal(err)
	}
	r.Members[0].Node = "node-a"
	r.Fence = gang.Fence{Epoch: 1, Index: 1}
	l, err := gang.DecodeLane(laneKeyOf("bb"), next[laneKeyOf("bb")])
	if err != nil {
		t.Fatal(err)
	}
	l.Node = "node-a"
	whole := map[string][]byte{gang.RecordKey(id): gang.Encode(r), laneKeyOf("a"): []byte("{"), laneKeyOf("bb"): nil, gang.LaneKey(l.Node, l.ID): gang.Encode(l)}
	for _, c := range []struct {
		name, key string // another key to corrupt
		want      string
	}{
		{"the next lane's record is intact", "", "a finishing, bb launching, a:opening, aside lanes"},
		{"the next lane's record is damaged too", gang.LaneKey(l.Node, l.ID), "a finishing, bb preempting, a:lost, write gangs, write lanes, aside lanes, aside lanes"},
		{"the next gang's record is damaged", gang.RecordKey(id), "a finishing, a:opening, aside gangs, aside lanes"},
	} {
		t.Run(c.name, func(t *testing.T) {
			got, err := Reconcile(records(first, next, whole, map[string][]byte{c.key: []byte("{")}), upgradedAt)
			if err != nil || got.String() != c.want {
				t.Errorf("got  %v, %v\nwant %s", got, err, c.want)
			}
		})
	}
}

// Records from a newer gangd are not corrupt, and skipping them would give this leader an incomplete state.
func TestReconcile_FailsOnNewerSchema(t *testing.T) {
	for _, key := range []string{"gangs/b-00000000", "specs/b-00000000", laneKeyOf("b")} {
		_, err := Reconcile(records(gangRecords("b", gang.Running, gang.LaneBusy), map[string][]byte{key: []byte(`{"v":99,"id":{"name":"b"}}`)}), upgradedAt)
		if !errors.Is(err, gang.ErrNewerSchema) || !strings.Contains(err.Error(), key) {
			t.Errorf("%s: error = %v, want ErrNewerSchema with the key", key, err)
		}
	}
}
