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
		t.Errorf("%d are kept; of the oldest %d, %d and %d", len(f.entries), f.count("GPU-0"), f.count("GPU-1"), f.count("GPU-2"))
	}
	f.expire(at.Add(FaultTTL))
	if len(f.entries) != 0 || len(f.counts) != 0 {
		t.Errorf("a day later %d are kept, of %d GPUs", len(f.entries), len(f.counts))
	}
}

func TestMayHaveCapacity_WhenForeignUsageDrops(t *testing.T) {
	v := View{ID: "n", Ready: true, Foreign: cluster.Room{CPUMHz: 500, MemoryMiB: 100}, HeldBy: map[string]string{"GPU-0": "web"}}
	for _, c := range []struct {
		name   string
		change func(*View)
		want   bool
	}{
		{"nothing", func(*View) {}, false},
		{"they hold more", func(v *View) { v.Foreign.MemoryMiB = 200 }, false},
		{"they hold another GPU", func(v *View) { v.HeldBy = map[string]string{"GPU-0": "web", "GPU-1": "web"} }, false},
		{"they hold less memory", func(v *View) { v.Foreign.MemoryMiB = 50 }, true},
		{"they hold less CPU", func(v *View) { v.Foreign.CPUMHz = 50 }, true},
		{"they hold no GPU", func(v *View) { v.HeldBy = nil }, true},
		{"it has more memory", func(v *View) { v.Capacity.MemoryMiB = 1000 }, true},
	} {
		now := v
		c.change(&now)
		if mayHaveCapacity(v, now) != c.want {
			t.Errorf("%s: it may have capacity now: %t", c.name, !c.want)
		}
	}
}
