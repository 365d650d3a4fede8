package keeper

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/node/gpu"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/driver/keeper/gpus"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/lane"
)

type unusedGPUs struct{ gpus.NVML }

func (unusedGPUs) Usage(string) (gpu.Usage, error) { return gpu.Usage{}, nil }

// newTestKeeper returns a keeper with one GPU and no cgroups. Its loop does not run.
func newTestKeeper(t *testing.T, cfg lane.Config) *keeper {
	t.Helper()
	cfg.GPUs = []lane.GPU{{UUID: "a"}}
	cfg.Processes = taskconfig.PerGPU
	cfg.TaskDir = t.TempDir()
	cfg.Env = map[string]string{"PATH": os.Getenv("PATH")}
	dir := lane.Dir(cfg.TaskDir)
	log := hclog.NewNullLogger()
	k := &keeper{extraCommands: new(extraCommands), dir: dir, cfg: cfg, log: log, output: newOutput(dir, cfg, log), events: make(chan machine.Event, 10)}
	k.openNVML = func() (gpus.NVML, error) { return unusedGPUs{}, nil }
	k.hooks = launch.NewChain(dir, cfg, nil, log, k.assemble(sharedSpawner(t))...)
	return k
}

// prepareWith prepares the lane with only the given hooks.
func prepareWith(t *testing.T, k *keeper, run *linkpb.Run, only ...launch.Hook) *launch.Config {
	t.Helper()
	c, err := launch.NewChain(k.dir, k.cfg, nil, k.log, only...).PrepareLane(t.Context(), machine.Prepare{For: run})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestHooks_Order(t *testing.T) {
	var order []string
	for _, hook := range newTestKeeper(t, lane.Config{}).assemble(sharedSpawner(t)) {
		order = append(order, strings.TrimPrefix(fmt.Sprintf("%T", hook), "*"))
	}
	for reason, sequence := range map[string]string{
		"weights are checked after each wait":                  "hooks.Downloads models.Pins gpus.Hook models.FileCheck",
		"isolation hides the cache, and must follow the tmpfs": "models.Pins models.Parking hooks.Isolation",
		"files belong to the tenant's user":                    "hooks.Isolation hooks.Overrides hooks.Directories hooks.Inputs",
		"GPU variables and adapters depend on the program":     "hooks.Overrides hooks.Image gpus.Hook hooks.NUMA",
		"links in the output may use MPI's mount":              "hooks.Directories hooks.MPI hooks.Output",
		"files that hooks create do not count as output":       "hooks.MPI hooks.JobspecFiles hooks.Containers hooks.Output",
		"a job's files may use any variable":                   "hooks.MasterPort hooks.Directories hooks.MPI hooks.NUMA hooks.JobspecFiles",
	} {
		want := strings.Fields(sequence)
		got := slices.DeleteFunc(slices.Clone(order), func(name string) bool { return !slices.Contains(want, name) })
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", reason, got, want)
		}
	}
}

func TestHooks_FailedRunLeavesNoFiles(t *testing.T) {
	k := newTestKeeper(t, lane.Config{})
	lost := &linkpb.Artifact{Key: "inputs/video_1/" + weights.Sum(nil), Sha256: weights.Sum(nil), Bytes: 1}
	run := &linkpb.Run{Gang: "sea-1", Attempt: 1, Member: 1, BlobUrl: "file://" + t.TempDir(), Inputs: map[string]*linkpb.Artifact{"image": lost}}
	if e, _ := k.dispatch(t.Context(), machine.Dispatch{Run: run}); !errors.Is(e.Err, machine.ErrInput) {
		t.Fatalf("got %v, want bad input", e.Err)
	}
	pattern := filepath.Join(k.cfg.TaskDir, "local/*/*")
	before, _ := filepath.Glob(pattern)
	k.hooks.CleanUpRun()
	if after, _ := filepath.Glob(pattern); len(before) != 3 || len(after) != 0 {
		t.Errorf("the run created %v, and left %v", before, after)
	}
}
