package pools

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/writeset"
	"github.com/gangd/gangd/internal/fleet/capacity"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// Nodes that are starting take the most space in the record. The configuration allows 1,000 nodes in a pool.
func TestStatus_FailsIfTheRecordIsTooLarge(t *testing.T) {
	for nodes, want := range map[int]error{1000: nil, 3000: gang.ErrNotNow} {
		var writes writeset.Set
		m := New(&writes)
		m.Restore(capacity.Config{Pools: []capacity.Pool{{Name: "a", GPUs: 8, Min: 1000, Max: 1000, Price: 1, Boot: time.Minute}}}, nil)
		in := capacity.Input{Now: time.Unix(1_800_000_000, 123_456_789).UTC()}
		in.Demand = scheduler.New(scheduler.Config{}).Demand(in.Now)
		m.Plan(in)
		for i := range nodes {
			in.Nodes = append(in.Nodes, capacity.Node{ID: fmt.Sprintf("%036d", i), Pool: "a", Phase: capacity.NotReady})
		}
		m.Plan(in)
		if _, err := m.Status(); !errors.Is(err, want) {
			t.Errorf("%d nodes: Status() error = %v, want %v", nodes, err, want)
		}
		_, batches := writes.TakeBatches()
		stored := batches[0][0]
		if _, err := Decode(stored.Key, stored.Value); err != nil || len(stored.Value) > gang.MaxBatchBytes {
			t.Errorf("%d nodes: the record has %d bytes and decodes with error %v; want a valid record within MaxBatchBytes", nodes, len(stored.Value), err)
		}
		m.Plan(in)
		if writes.Len() > 0 {
			t.Errorf("%d nodes: an unchanged pool was written again", nodes)
		}
	}
}

func TestDecode_RejectsCorruptRecords(t *testing.T) {
	for _, fields := range []string{`"name":"b"`, `"name":"a","failures":-2`, `"name":"a","boots_ns":[-1]`, `"name":"a","delivered":{"gpus":65}`} {
		if _, err := Decode("pools/a", fmt.Appendf(nil, `{"v":%d,%s}`, gang.SchemaVersion, fields)); err == nil {
			t.Errorf("Decode accepted the corrupt fields %s", fields)
		}
	}
}
