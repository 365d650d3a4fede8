package e2e

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// shortTimeoutTraining runs train.py with a collective timeout of 30 s. Rank 0 spends its steps waiting in a collective.
const shortTimeoutTraining = `import datetime, functools, os, runpy, time
import torch.distributed as dist
dist.init_process_group = functools.partial(dist.init_process_group, timeout=datetime.timedelta(seconds=30))
if os.environ["RANK"] == "0":
    time.sleep = lambda _: None
runpy.run_path(%q, run_name="__main__")
`

// startPausedTraining starts a two-node PyTorch gang with a checkpoint_dir, which an outage pauses after 15 s. The
// returned function waits for the gang to end, and compares its model with that of an undisturbed run.
func (c hostCluster) startPausedTraining() (finish func()) {
	template, err := os.ReadFile(filepath.Join(c.root, "jobspecs/finetune/finetune.nomad.hcl"))
	must(c.t, err)
	checkpoints := filepath.Join(c.dir, "volume", "checkpoints")
	must(c.t, os.Mkdir(checkpoints, 0o755))
	onVolume := strings.NewReplacer(`job "finetune"`, `job "paused"`, `checkpoint_layout = "merged"`, fmt.Sprintf("checkpoint_dir = %q", checkpoints))
	script := c.writeFile("impatient.py", fmt.Sprintf(shortTimeoutTraining, filepath.Join(c.root, "jobspecs/finetune/train.py")))
	c.run("nomad", "job", "run", "-var", "python="+torchPython(c.t), "-var", "script="+script, "-var", "memory=2048", "-var", "run_as=",
		c.writeFile("paused.nomad.hcl", onVolume.Replace(string(template))))
	submit := func(step time.Duration) gang.ID {
		return c.submit(scriptGang("paused", "paused", fmt.Sprintf(`gpus = 2
gpus_per_node = 1
lost_after = "15s"
params = { steps = 60, step_seconds = %v }
checkpoint { every = "10s" }`, step.Seconds())))
	}
	model := func(id gang.ID) ([]byte, ganginfo.Status) {
		s := c.awaitState(id, trainingTimeout, gang.Succeeded)
		dir := filepath.Join(c.t.TempDir(), "output")
		c.run("gangd", "download", string(id), dir)
		weights, err := os.ReadFile(filepath.Join(dir, "model.pt"))
		must(c.t, err)
		return weights, s
	}
	want, _ := model(submit(0))
	id := c.await(submit(trainingStep), "a checkpoint", hasCheckpoint).ID
	return func() {
		got, s := model(id)
		c.t.Logf("the paused training: %s", describeGang(s))
		if !bytes.Equal(got, want) || s.Failures != 0 || s.Times.Resumed == 0 && len(s.Attempts) < 2 {
			c.t.Errorf("want the model of an undisturbed run after a pause, with no retry spent; equal: %t", bytes.Equal(got, want))
		}
	}
}
