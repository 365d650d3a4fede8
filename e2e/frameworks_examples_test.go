package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// The examples save every 20 steps, and testdata/frameworks/paced.py pauses them at each of pauseSteps.
var (
	pauseSteps  = []int{45, 65, 85}
	resumeSteps = []int{0, 40, 60, 80} // the step from which each attempt starts
)

const (
	finalStep       = 100
	lightningScript = "train_lightning.py"
	trainerScript   = "train_transformers.py"
)

// exampleSuite runs the scripts in jobspecs/training on that directory's template.
type exampleSuite struct {
	perNode int
	// reference returns the directory that testdata/frameworks/reference.py has written.
	reference func() (string, error)
}

// trainingExamples registers the template. Its interpreter is paced.py, so the examples run unmodified.
func (c *testCluster) trainingExamples(python string) exampleSuite {
	user := c.unprivilegedUser()
	paced := filepath.Join(filepath.Dir(c.dir), "paced") // the user may be unable to read the repository
	must(c.t, os.WriteFile(paced, []byte("#!"+python+"\n"+c.readFile(c.root, "e2e/testdata/frameworks/paced.py")), 0o755))
	c.run("nomad", "job", "run", "-var", "python="+paced, "-var", "user="+user, "jobspecs/training/training.nomad.hcl")

	perNode := scaled(1, 2)
	dir := c.t.TempDir()
	return exampleSuite{perNode, sync.OnceValues(func() (string, error) {
		ctx, cancel := context.WithTimeout(c.t.Context(), trainingTimeout)
		defer cancel()
		cmd := exec.CommandContext(ctx, python, "-B", "../../e2e/testdata/frameworks/reference.py", dir, fmt.Sprint(perNode), lightningScript, trainerScript)
		cmd.Dir = filepath.Join(c.root, "jobspecs/training")
		cmd.Env = []string{"HOME=" + dir, "PATH=" + os.Getenv("PATH")}
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
		if out, err := cmd.CombinedOutput(); err != nil {
			return "", fmt.Errorf("reference run: %w\n%s", err, out)
		}
		return dir, nil
	})}
}

func (c *testCluster) readFile(path ...string) string {
	c.t.Helper()
	content, err := os.ReadFile(filepath.Join(path...))
	must(c.t, err)
	return strings.TrimSpace(string(content))
}

func (e exampleSuite) testLightning(c trainingCase) {
	output, reference := e.train(c, "lightning.gang.hcl", lightningScript)
	if output("model.pt") != c.readFile(reference, "output/model.pt") {
		c.t.Error("the model differs from that of the reference run")
	}
}

func (e exampleSuite) testTrainer(c trainingCase) {
	output, reference := e.train(c, "trainer.gang.hcl", trainerScript)
	// The best checkpoint is the first, so it has to survive all preemptions.
	best := c.readFile(reference, "checkpoints/checkpoint-20/model.safetensors")
	last := c.readFile(reference, fmt.Sprintf("checkpoints/checkpoint-%d/model.safetensors", finalStep))
	if best == last || c.readFile(reference, "output/model.safetensors") != best {
		c.t.Fatal("the reference run does not deliver its first checkpoint")
	}
	if got := output("model.safetensors"); got != best {
		c.t.Errorf("the model is not the best one; it is the last one: %t", got == last)
	}
}

// train runs an example with a preemption at each pause, and compares its steps with those of the
// reference run. It returns the gang's output and the reference run's directory.
func (e exampleSuite) train(c trainingCase, gangFile, script string) (output func(string) string, reference string) {
	id := e.submit(c, gangFile, script)
	for i, step := range pauseSteps {
		c.await(id, fmt.Sprintf("attempt %d to pause", i+1), func(s ganginfo.Status) bool {
			if s.Attempt <= i {
				return false
			}
			if s.Attempt > i+1 {
				c.t.Fatalf("attempt %d ended before its preemption: %+v", i+1, s.Attempts)
			}
			return e.allReached(parseWeights(c.logs(s)), i+1, step)
		})
		if i == 0 { // the later preemptions do not wait for a periodic checkpoint
			c.await(id, "a periodic checkpoint", hasCheckpoint)
		}
		c.preempt()
	}
	root, err := e.reference()
	must(c.t, err)
	output = c.awaitOutput(id)
	reference = filepath.Join(root, script)
	s := c.status(id)
	c.requireResumes(s, onOtherNodes, onOtherNodes, onSameNodes)
	if log := c.logs(s); s.OutputWarning != "" || strings.Contains(log, "restored checkpoint") {
		c.t.Errorf("a correct job has the warning %q, and the log:\n%s", s.OutputWarning, withoutWeights(log))
	}
	e.compare(c, parseWeights(c.logs(s)), parseWeights(c.readFile(reference, "log")))
	return output, reference
}

// submit submits an example's gang file, changing only its size.
func (e exampleSuite) submit(c trainingCase, gangFile, script string) gang.ID {
	dir := filepath.Join(c.root, "jobspecs/training")
	c.writeFile(script, c.readFile(dir, script))
	id := c.submit(strings.NewReplacer(
		"gpus          = 2", fmt.Sprint("gpus = ", 2*e.perNode),
		"gpus_per_node = 1", fmt.Sprint("gpus_per_node = ", e.perNode),
	).Replace(c.readFile(dir, gangFile)))
	c.t.Cleanup(func() {
		if c.t.Failed() {
			explanation, _ := c.tryRun("gangd", "explain", string(id))
			c.t.Log(explanation, withoutWeights(c.logs(c.status(id))))
		}
		c.cancel(id)
	})
	return id
}

type rankStep struct{ attempt, rank, step int }

// weightsLog holds the digest of a rank's weights after each step, as paced.py prints it.
type weightsLog map[rankStep]string

func parseWeights(log string) weightsLog {
	weights := make(weightsLog)
	for line := range strings.Lines(log) {
		var at rankStep
		var digest string
		if _, err := fmt.Sscanf(line, "paced: attempt %d rank %d step %d weights %s", &at.attempt, &at.rank, &at.step, &digest); err == nil {
			weights[at] = digest
		}
	}
	return weights
}

func withoutWeights(log string) string {
	var rest strings.Builder
	for line := range strings.Lines(log) {
		if line != "\n" && !strings.HasPrefix(line, "paced: ") {
			rest.WriteString(line)
		}
	}
	return rest.String()
}

// resumedAt returns the number of steps that a rank had restored, or -1 if it completed none.
func (w weightsLog) resumedAt(attempt, rank int) int {
	for step := range finalStep {
		if w[rankStep{attempt, rank, step + 1}] != "" {
			return step
		}
	}
	return -1
}

func (e exampleSuite) allReached(w weightsLog, attempt, step int) bool {
	for rank := range 2 * e.perNode {
		if w[rankStep{attempt, rank, step}] == "" {
			return false
		}
	}
	return true
}

// compare checks where each rank resumed, and its weights at the end of each attempt.
func (e exampleSuite) compare(c trainingCase, got, want weightsLog) {
	for i, last := range slices.Concat(pauseSteps, []int{finalStep}) {
		for rank := range 2 * e.perNode {
			if step := got.resumedAt(i+1, rank); step != resumeSteps[i] {
				c.t.Errorf("attempt %d: rank %d started from step %d, want %d", i+1, rank, step, resumeSteps[i])
			}
			if at := (rankStep{i + 1, rank, last}); got[at] == "" || got[at] != want[at] {
				c.t.Errorf("attempt %d: rank %d has the weights %q after step %d, and %q in the reference run", i+1, rank, got[at], last, want[at])
			}
		}
	}
}
