package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
)

const runFrameworksPort = 21800

// TestRunFrameworks starts a Lightning and a Hugging Face Trainer script with one `gangd run` each, on
// `sudo gangd dev`. Both are preempted once, and must resume and deliver their last step.
func TestRunFrameworks(t *testing.T) {
	waitInQueue(t)
	i := newInstallation(t, runFrameworksPort)
	python := torchPython(t)
	i.asRoot = true // the checkpoint directory keeps its path only under root
	i.env = []string{
		fmt.Sprintf("PATH=%[1]s/usr/bin:%[1]s/tools:%[2]s:%[3]s", i.dir, filepath.Dir(python), os.Getenv("PATH")),
		"OMP_NUM_THREADS=1",
	}
	dev, _ := i.startDev()
	defer dev.Process.Signal(syscall.SIGTERM)
	project := filepath.Join(i.dir, "home/project")
	must(t, os.CopyFS(project, os.DirFS("testdata/run")))

	scripts := []struct {
		name, options string
		// lastStep is a Python program that loads the delivered model, and prints its step.
		lastStep string
	}{
		{"lightning", "-gpus 2", `import torch; print(torch.load("lightning/checkpoint/last.ckpt")["global_step"])`},
		{"transformers", "-gpus 2 -nodes 2 -processes gpu", `import json, safetensors.torch as s
assert s.load_file("transformers/checkpoint/model.safetensors")
print(json.load(open("transformers/checkpoint/checkpoint-300/trainer_state.json"))["global_step"])`},
	}
	outputs := make([]strings.Builder, len(scripts))
	var waits []func() error
	for n, s := range scripts {
		line := fmt.Sprintf("gangd run %[2]s -tier background -checkpoint -o ../%[1]s -- python train_%[1]s.py", s.name, s.options)
		cmd := i.asUser(strings.Fields(line)...)
		cmd.Dir = project
		cmd.Stdout = &outputs[n]
		cmd.Stderr = &outputs[n]
		must(t, cmd.Start())
		waits = append(waits, cmd.Wait)
	}

	i.awaitCheckpoints(len(scripts))
	i.run(i.asUser("gangd", "run", "-gpus", "16", "-project=", "true"))

	resumed := regexp.MustCompile(`worker 1 of 2 starts after step [1-9]`)
	warning := regexp.MustCompile(`(?m)(s  warning:|^Warning:|gangd  \|).*`)
	for n, s := range scripts {
		err := waits[n]()
		output := outputs[n].String()
		if err != nil || !strings.Contains(output, "preempted") || !resumed.MatchString(output) {
			t.Errorf("%s did not resume after a preemption: %v\n%s", s.name, err, output)
			continue
		}
		if line := warning.FindString(output); line != "" {
			t.Errorf("the correct script %s got a warning: %s", s.name, line)
		}
		if step := i.run(i.asUser("python", "-c", s.lastStep)); strings.TrimSpace(step) != "300" {
			t.Errorf("%s delivered step %s, want 300", s.name, step)
		}
		t.Log(output)
	}
}

// awaitCheckpoints waits until n gangs have a checkpoint, or one has ended.
func (i *installation) awaitCheckpoints(n int) {
	api := i.api()
	for ; ; time.Sleep(200 * time.Millisecond) {
		list, err := api.Gangs(i.ctx, client.GangFilter{})
		must(i.t, err)
		saved := 0
		for _, g := range list.Gangs {
			if g.State.Terminal() {
				return // the caller reports why
			}
			if g.LatestCheckpoint() != nil {
				saved++
			}
		}
		if saved == n {
			return
		}
	}
}
