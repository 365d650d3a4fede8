package nodes

import (
	"fmt"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
)

func TestFaultLog_IsBounded(t *testing.T) {
	var f faultLog
	at := time.Unix(0, 0)
	for i := range maxFaults + 3 {
		f.add(fmt.Sprint("GPU-", i/2), at)
	}
	if len(f.entries) != maxFaults || f.count("GPU-0") != 0 || f.count("GPU-1") != 1 || f.count("GPU-2") != 2 {
		t.Errorf("kept %d faults, and the first three GPUs have %d, %d and %d; want maxFaults, and 0, 1 and 2", len(f.entries), f.count("GPU-0"), f.count("GPU-1"), f.count("GPU-2"))
	}
	f.expire(at.Add(FaultTTL))
	if len(f.entries) != 0 || len(f.counts) != 0 {
		t.Errorf("after FaultTTL, %d faults of %d GPUs remain, want none", len(f.entries), len(f.counts))
	}
}

func TestMayHaveCapacity_WhenForeignUsageDrops(t *testing.T) {
	v := View{ID: "n", Ready: true, Foreign: cluster.Resources{CPUMHz: 500, MemoryMiB: 100}, HeldBy: map[string]string{"GPU-0": "web"}}
	for _, c := range []struct {
		name   string
		change func(*View)
		want   bool
	}{
		{"no change", func(*View) {}, false},
		{"other jobs hold more memory", func(v *View) { v.Foreign.MemoryMiB = 200 }, false},
		{"other jobs hold one more GPU", func(v *View) { v.HeldBy = map[string]string{"GPU-0": "web", "GPU-1": "web"} }, false},
		{"other jobs hold less memory", func(v *View) { v.Foreign.MemoryMiB = 50 }, true},
		{"other jobs hold less CPU", func(v *View) { v.Foreign.CPUMHz = 50 }, true},
		{"other jobs hold no GPU", func(v *View) { v.HeldBy = nil }, true},
		{"the node has more memory", func(v *View) { v.Capacity.MemoryMiB = 1000 }, true},
	} {
		now := v
		c.change(&now)
		if mayHaveCapacity(v, now) != c.want {
			t.Errorf("%s: mayHaveCapacity() = %t, want the opposite", c.name, !c.want)
		}
	}
}
