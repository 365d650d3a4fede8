package e2e

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

func init() { pytorchSubtests = append(pytorchSubtests, subtest{name: "training", run: testTraining}) }

// trainingTimeout allows for many PyTorch processes starting on few cores.
const trainingTimeout = 8 * time.Minute

// trainingCase is one of the concurrent subtests of testTraining.
type trainingCase struct {
	*testCluster
	// preempt blocks until a single gang has preempted the gangs of all cases.
	preempt func()
}

// testTraining runs programs with protocol "none". They mostly sleep, so they run concurrently: first the cases that
// are preempted, which fit into the cluster together, and then the others.
func testTraining(t *testing.T, c *testCluster) {
	c.registerShellTemplate("train-urgent", "true", "")
	var ready, done sync.WaitGroup
	preempted := make(chan struct{})
	defer done.Wait()
	release := sync.OnceFunc(func() { close(preempted) })
	defer release()
	begin := func(name string, run func(trainingCase), arrive func()) {
		done.Go(func() {
			defer arrive() // also if the case fails or is filtered out
			t.Run(name, func(t *testing.T) { run(trainingCase{c.with(t), func() { arrive(); <-preempted }}) })
		})
	}
	cases := map[string]func(trainingCase){
		"DDP with torchrun and a file per rank": func(c trainingCase) { c.testFinetune("torchrun", 4, "ddp", "per-rank", "auto") },
		"FSDP with a distributed checkpoint": func(c trainingCase) {
			c.requireResumes(c.testFinetune("direct", 2, "fsdp", "dcp", "merged"), onSameNodes)
		},
		"only SIGTERM is handled": trainingCase.testSavesOnSIGTERM,
		"SIGTERM on preemption":   trainingCase.testTerminatesOnPreemption,
	}
	if *everything { // only then, because TestJobspecs already resumes from one file, and accelerate starts its workers with torchrun
		cases["DDP with accelerate and one file"] = func(c trainingCase) { c.testFinetune("accelerate", 2, "ddp", "rank0", "merged") }
	}
	for name, run := range cases {
		ready.Add(1)
		begin(name, run, sync.OnceFunc(ready.Done))
	}
	ready.Wait()
	c.awaitState(c.submitTraining("train-urgent", 16, "interactive", ""), trainingTimeout, gang.Succeeded)
	release()
	for name, run := range shellCases {
		begin(name, run, func() {})
	}
}

// submitTraining submits a gang on two nodes, and cancels it when the test ends.
func (c *testCluster) submitTraining(template string, gpus int, tier, attributes string) gang.ID {
	id := c.submit(fmt.Sprintf("gang %[1]q {\ntemplate = %[1]q\ngpus = %d\ngpus_per_node = %d\ntier = %q\n%s\n}\n",
		template, gpus, gpus/2, tier, attributes))
	c.t.Cleanup(func() {
		if c.t.Failed() {
			explanation, _ := c.tryRun("gangd", "explain", string(id))
			c.t.Log(explanation)
			c.logFailedAttempts(id)
		}
		c.cancel(id)
	})
	return id
}

// logFailedAttempts prints, for each failed attempt, the last output of the rank that failed first.
func (c *testCluster) logFailedAttempts(id gang.ID) {
	for _, attempt := range c.status(id).Attempts {
		if attempt.Failure != "" {
			output, _ := c.tryRun("gangd", "logs", "-failure", "-attempt", fmt.Sprint(attempt.N), string(id))
			c.t.Logf("%s failed in attempt %d:\n%s", id, attempt.N, output)
		}
	}
}

// await waits until the gang's status meets a condition. It polls slowly, to leave the CPU to the programs.
func (c trainingCase) await(id gang.ID, what string, done func(ganginfo.Status) bool) ganginfo.Status {
	c.t.Helper()
	for deadline := time.Now().Add(trainingTimeout); ; time.Sleep(250 * time.Millisecond) {
		s := c.status(id)
		if done(s) {
			return s
		}
		if s.State.Terminal() || time.Now().After(deadline) {
			c.t.Fatalf("waiting for %s: %s is %s: %s", what, id, s.State, s.Why)
		}
	}
}

func (c trainingCase) awaitOutcome(id gang.ID, state gang.State) ganginfo.Status {
	c.t.Helper()
	return c.await(id, string(state), func(s ganginfo.Status) bool { return s.State == state })
}

func hasCheckpoint(s ganginfo.Status) bool { return len(s.Saved) > 0 }

// awaitOutput waits for success, downloads the output directory and returns a function that reads its files.
func (c trainingCase) awaitOutput(id gang.ID) func(name string) string {
	c.t.Helper()
	c.awaitOutcome(id, gang.Succeeded)
	dir := c.t.TempDir()
	c.run("gangd", "download", string(id), dir)
	return func(name string) string {
		content, err := os.ReadFile(filepath.Join(dir, name))
		must(c.t, err)
		return string(bytes.TrimSpace(content))
	}
}

// finetuneTemplate registers jobspecs/finetune under another name.
func (c trainingCase) finetuneTemplate(name, launcher string) string {
	source, err := os.ReadFile(filepath.Join(c.root, "jobspecs/finetune/finetune.nomad.hcl"))
	must(c.t, err)
	file := filepath.Join(c.dir, name+".nomad.hcl")
	// The tenant's user may be unable to read the repository.
	script := hclBlock("template", fmt.Sprintf("data = file(%q)", filepath.Join(c.root, "jobspecs/finetune/train.py")), `destination = "local/train.py"`)
	edits := strings.NewReplacer(`job "finetune"`, fmt.Sprintf("job %q", name), "resources {", script+"\nresources {")
	must(c.t, os.WriteFile(file, []byte(edits.Replace(string(source))), 0o644))
	c.run("nomad", "job", "run", "-var", "python="+torchPython(c.t), "-var", "script=local/train.py", "-var", "launcher="+launcher, file)
	return name
}

// testFinetune trains with one preemption, and expects the exact weights of an undisturbed run. With -everything it
// trains for longer than every default timeout on its path.
func (c trainingCase) testFinetune(launcher string, gpus int, strategy, format, layout string) ganginfo.Status {
	seconds := scaled[int64](40, 90)
	params := func(stepSeconds float64) string {
		return fmt.Sprintf("params = { strategy = %q, format = %q, steps = %d, step_seconds = %v }\n", strategy, format, 2*seconds+2, stepSeconds)
	}
	checkpoint := fmt.Sprintf("checkpoint {\nevery = \"10s\"\nlayout = %q\n}", layout)
	id := c.submitTraining(c.finetuneTemplate("train-"+launcher, launcher), gpus, "background", params(0.5)+checkpoint)
	c.await(id, "a periodic checkpoint", hasCheckpoint)
	c.preempt()
	c.await(id, "a checkpoint after resuming", func(s ganginfo.Status) bool {
		return hasCheckpoint(s) && s.Saved[0].Attempt > 1 || s.State == gang.Succeeded
	})
	want := c.awaitOutput(c.submitTraining(c.finetuneTemplate("train-reference-"+launcher, "direct"), gpus, "background", params(0)))
	got := c.awaitOutput(id)
	s := c.status(id)
	first := s.Attempts[0]
	c.t.Logf("%d s in %d attempts; %s preemption; resumed after step %s", s.RunMillis/1000, s.Attempt, first.Mode, got("resumed_from.txt"))
	if first.Cause != "preempted" || len(first.Members) != 2 || s.Failures != 0 || s.RunMillis < 1000*seconds || got("resumed_from.txt") == "0" {
		c.t.Errorf("got %d failures and attempts %+v, want a preemption on two nodes and a resume from a checkpoint, without failures", s.Failures, s.Attempts)
	}
	if got("model.pt") != want("model.pt") {
		c.t.Error("the weights differ from those of an undisturbed run")
	}
	return s
}
