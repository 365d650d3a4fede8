package agent

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

const (
	// heapBytes is how large the heap may grow, with its garbage, before a collection, where at
	// most half of that lives. One takes as long for a little garbage as for much, and while it lasts
	// submissions take longer. So there should be one in 40 s, not in 3 s.
	// Stacks and what the runtime keeps for itself take 0.1 GiB more.
	heapBytes = 832 << 20
	// The heap may grow by leastPercent to mostPercent of what lives in it: a small agent stays
	// small, and a large one does not collect all the time.
	leastPercent, mostPercent = 100, 1200
	// lookEvery is how often it is seen to whether the heap has grown so far.
	lookEvery = 200 * time.Millisecond
)

// paceCollections sets how far the heap may grow, after each collection anew, until ctx ends.
// Where GOGC is set, that counts instead.
//
// The runtime itself would begin a collection when there is hardly room left to end it in: whoever allocates
// must then help before it goes on, and with 2,000 nodes submissions waited for 0.3 s. So it is told of half
// as much room again, and collections begin here.
func paceCollections(ctx context.Context) {
	if os.Getenv("GOGC") != "" {
		return
	}
	debug.SetGCPercent(runtimePercent(mostPercent))
	found := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/stack:bytes"}, {Name: "/gc/scan/globals:bytes"}}
	afterEachCollection(ctx, func() {
		metrics.Read(found)
		debug.SetGCPercent(runtimePercent(growthPercent(found[0].Value.Uint64(), found[1].Value.Uint64()+found[2].Value.Uint64())))
	})
	go collect(ctx)
}

// growthPercent is by how much the heap may grow before the next collection. The runtime
// takes them of the heap, the stacks and the globals together.
func growthPercent(liveBytes, rootBytes uint64) int {
	garbage := heapBytes - min(liveBytes, heapBytes)
	return int(min(max(garbage*100/max(liveBytes+rootBytes, 1), leastPercent), mostPercent))
}

// runtimePercent is what the runtime is told where the heap may grow by so much.
func runtimePercent(growth int) int { return growth * 3 / 2 }

// collect begins collections until ctx ends.
func collect(ctx context.Context) {
	found := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/objects:bytes"}, {Name: "/gc/heap/goal:bytes"}}
	look := time.NewTicker(lookEvery)
	defer look.Stop()
	for {
		select {
		case <-look.C:
			metrics.Read(found)
			if due(found[0].Value.Uint64(), found[1].Value.Uint64(), found[2].Value.Uint64()) {
				runtime.GC()
			}
		case <-ctx.Done():
			return
		}
	}
}

// due reports whether a heap of which so much lived after the last collection has grown as far as it may:
// by two thirds of the room that the runtime was told of.
func due(liveBytes, nowBytes, goalBytes uint64) bool {
	return nowBytes > liveBytes && goalBytes > liveBytes && 3*(nowBytes-liveBytes) >= 2*(goalBytes-liveBytes)
}

// afterEachCollection calls f after collections of garbage until ctx ends: it leaves an object that
// nobody uses, whose cleanup runs once it was collected. f must not block.
func afterEachCollection(ctx context.Context, f func()) {
	type left struct{ _ *int } // a pointer keeps it out of the tiny allocator, where neighbours would keep it alive
	runtime.AddCleanup(new(left), func(ctx context.Context) {
		if ctx.Err() == nil {
			f()
			afterEachCollection(ctx, f)
		}
	}, ctx)
}
