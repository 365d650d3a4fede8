package e2e

import (
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

// testLaunchersMatchNomad runs each multi-GPU launcher under plain Nomad and as a gang, and requires the same workers.
func testLaunchersMatchNomad(t *testing.T, c *testCluster) {
	c.unprivilegedUser()
	user := c.tenant("launchers")
	c.awaitWritableStore()
	script := c.readFile("testdata/frameworks", "workers.py")
	// Only the older environment has Lightning, and only the current one has a PyTorch that takes NCCL's device from
	// LOCAL_RANK.
	older := filepath.Dir(torchPython(t))
	current := filepath.Dir(gangrunPython(t))

	for _, launcher := range []struct {
		name, bin, line string
		workers         int
	}{
		{"lightning", older, "python local/workers.py lightning", 2},
		{"trainer", current, "python local/workers.py trainer", 1},
		{"spawn", current, "python local/workers.py spawn", 2},
		{"accelerate", current, "accelerate launch --multi_gpu --num_processes=2 local/workers.py launched", 2},
		{"torchrun", current, "torchrun --nproc-per-node=2 --master-port=29501 local/workers.py launched", 2},
		{"torchrun-defaults", current, "torchrun --master-port=29502 local/workers.py launched", 1},
	} {
		t.Run(launcher.name, func(t *testing.T) {
			// If the Python installation is in a temporary directory, jobs can see it only if the template names it.
			c.with(t).run("nomad", "job", "run", "-detach", "-var", "program="+filepath.Join(launcher.bin, "python"), "jobspecs/jobspec/jobspec.nomad.hcl")
			user := user.with(t)
			argv := strings.Fields(launcher.line)
			j := comparedJob{
				name:      launcher.name,
				gpus:      2,
				config:    fmt.Sprintf("command = %q\nargs = %s", filepath.Join(launcher.bin, argv[0]), gang.Encode(argv[1:])),
				resources: "memory = 3072",
				task: templateBlock("local/workers.py", script) +
					hclBlock("env", `HOME = "${NOMAD_TASK_DIR}"`, `GLOO_SOCKET_IFNAME = "lo"`, `OMP_NUM_THREADS = "1"`, `HF_HUB_OFFLINE = "1"`),
			}
			want := user.runUnderNomad(j)
			if want.Outcome != gang.Succeeded || len(want.Files) != launcher.workers {
				t.Fatalf("want %d workers under Nomad: %q", launcher.workers, want)
			}
			id := user.submitJob(j)
			user.awaitState(id, trainingTimeout, gang.Succeeded, gang.Failed)
			got := user.resultOf(id)
			if got.Outcome != gang.Succeeded || !maps.Equal(got.Files, want.Files) {
				t.Errorf("the workers differ\nNomad: %q\ngangd: %q", want.Files, got)
			}
		})
	}
	c.awaitIdle(waitTimeout)
}
