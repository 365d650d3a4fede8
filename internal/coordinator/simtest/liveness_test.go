package simtest

import (
	"flag"
	"fmt"
	"hash/fnv"
	"slices"
	"testing"

	"github.com/gangd/gangd/internal/sim/soak"
)

var livenessSeeds = flag.Uint64("drill.liveness", 1, "drill: number of seeds for each fault of TestLiveness")

// fault is one thing that goes wrong in a cluster.
type fault struct {
	name string
	// setUp, if set, changes the cluster before it starts.
	setUp func(*scenario)
	// victim, if set, changes the gang that is running when the fault begins.
	victim func(*submission)
	// inject begins the fault. It passes the repair, if there is any, to scenario.onRepair.
	inject func(*scenario)
	// repairable faults are simulated twice: with their repair, and without.
	repairable bool
}

// TestLiveness injects one fault into a cluster without an operator. Gangs that fit on healthy GPUs start
// within the bounds in oracle_test.go, every gang ends, and afterwards a gang can use every healthy GPU.
func TestLiveness(t *testing.T) {
	faults := slices.Concat(nodeFaults, processFaults, tenantFaults, checkFaults, serviceFaults)
	for seed := range soak.Seeds(t, *livenessSeeds) {
		for _, f := range faults {
			t.Run(f.name, func(t *testing.T) { checkLiveness(t, seed, f, false) })
			if f.repairable {
				t.Run(f.name+" until repaired", func(t *testing.T) { checkLiveness(t, seed, f, true) })
			}
		}
	}
}

func checkLiveness(t *testing.T, seed uint64, f fault, repaired bool) {
	t.Parallel()
	// Derive a different world for each fault, so that one seed covers every kind of cluster.
	hash := fnv.New32a()
	fmt.Fprint(hash, seed, f.name, repaired)
	w := newWorld(uint64(hash.Sum32()), mutation{})
	if *traceFlag {
		w.trace.all = func(line string) { fmt.Println(line) }
	}
	s := newScenario(w, repaired)
	if violated := w.catchViolation(func() { s.run(f) }); violated != "" {
		t.Errorf("%s\nreproduce it with -rapid.seed=%d -drill.story", violated, seed)
	}
}
