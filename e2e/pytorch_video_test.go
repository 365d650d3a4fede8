package e2e

import (
	"fmt"
	"maps"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/video"
)

const (
	// wanTimeout allows for four ranks that import PyTorch concurrently on a busy machine.
	wanTimeout = 5 * time.Minute
	// minWanRun is how long a render must last for a test to disturb it.
	minWanRun = 5 * time.Second
	// minWanPSNR is the tolerance across world sizes, in dB. Matrix products of other shapes
	// may round differently, which H.264 amplifies to about 37 dB. Another seed gives about 29 dB.
	minWanPSNR = 35
)

func init() { pytorchSubtests = append(pytorchSubtests, subtest{name: "wan", run: testWanVideos}) }

// testWanVideos runs the shipped diffusers runner and template with a tiny Wan model, on two GPUs of each node.
func testWanVideos(t *testing.T, c *testCluster) {
	model := tinyWanModel(t)
	c.registerFaultyWan(model)
	c.occupyGPUs(10, 5)
	spare := c.occupyGPUs(2, 1)
	t.Run("six videos on warm lanes", func(t *testing.T) { c.with(t).testSixWanVideos(model) })
	t.Run("disturbed", func(t *testing.T) {
		want := c.with(t).undisturbedWan()
		if *everything {
			t.Run("rank killed", func(t *testing.T) { c.with(t).testKilledWanRank(want) })
		}
		t.Run("preempted and corrupted", func(t *testing.T) {
			c := c.with(t)
			c.testWanCorruption(want, c.preemptWan(want), spare)
		})
		if c.status(spare).State.Terminal() { // true unless -run has skipped the case above
			c.with(t).occupyGPUs(2, 1)
		}
		t.Run("shrunk", func(t *testing.T) { c.with(t).testShrinkWan(want) })
		if *everything {
			t.Run("corruption only reported", func(t *testing.T) { c.with(t).testReportsWanCorruption(model, want.steps) })
		}
	})
	if *everything {
		t.Run("missing model", func(t *testing.T) { c.with(t).testMissingWanModel() })
	}
}

// tinyWanFiles keeps the model in memory after its first use, because building it imports diffusers.
var tinyWanFiles fstest.MapFS

// tinyWanModel returns a new directory with the tiny Wan model.
func tinyWanModel(t *testing.T) string {
	dir := t.TempDir()
	if tinyWanFiles != nil {
		must(t, os.CopyFS(dir, tinyWanFiles))
		return dir
	}
	build := exec.Command(torchPython(t), "-m", "gangrun.diffusers.tiny_model", dir)
	build.Env = append(os.Environ(), "PYTHONPATH=../jobspecs/gangrun/src")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build the model: %v\n%s", err, out)
	}
	tinyWanFiles = make(fstest.MapFS)
	visitFiles(t, dir, func(path string, content []byte) {
		tinyWanFiles[strings.TrimPrefix(path, dir+"/")] = &fstest.MapFile{Data: content}
	})
	return dir
}

func (c *testCluster) registerWan(model string) {
	c.registerWanRunner(model, `["-m", "gangrun.diffusers"]`)
}

// registerWanRunner registers the diffusers template with the given Python arguments and extra environment variables,
// both in HCL.
func (c *testCluster) registerWanRunner(model, args string, env ...string) {
	env = append(env, fmt.Sprintf("PYTHONPATH=%q", c.gangrunSources()))
	env = append(env, `GANGRUN_DEVICE="cpu", HF_HUB_OFFLINE="1", GLOO_SOCKET_IFNAME="lo", OMP_NUM_THREADS="1"`)
	c.run("nomad", "job", "run", "-var", "command="+torchPython(c.t), "-var", "model="+model, "-var", ownUser(c.t),
		"-var", "args="+args, "-var", "env={"+strings.Join(env, ", ")+"}",
		"jobspecs/diffusers/diffusers.nomad.hcl")
}

// submitForTest submits a gang that is cancelled if it outlives the test.
func (c *testCluster) submitForTest(file string) gang.ID {
	id := c.submit(file)
	c.t.Cleanup(func() {
		if !c.status(id).State.Terminal() {
			c.run("gangd", "cancel", string(id))
			c.awaitState(id, waitTimeout, gang.Cancelled)
		}
	})
	return id
}

// occupyGPUs holds GPUs until the test ends, with an interactive gang that mostly sleeps.
func (c *testCluster) occupyGPUs(gpus, perNode int) gang.ID {
	file := gangFile("occupant", shape(gpus, perNode, `tier = "interactive"`, `estimate = "1h"`), smallParams+"steps = 1000\nstep_ms = 5000")
	return c.awaitState(c.submitForTest(file), wanTimeout, gang.Running).ID
}

func (c *testCluster) submitWan(tier string, steps int, attributes ...string) gang.ID {
	attributes = append(attributes, fmt.Sprintf("tier = %q", tier), `estimate = "10m"`, `reuse = "any"`, "checkpoint {}")
	params := fmt.Sprintf("width = 48\nheight = 48\nframes = 9\nsteps = %d", steps)
	return c.submitForTest(withTemplate("diffusers", gangFile("wan", shape(4, 2, attributes...), params)))
}

func (c *testCluster) testSixWanVideos(model string) {
	u := c.user("wan")
	lanes := make(map[gang.LaneID]bool)
	var firstStep []int64
	for i, v := range []struct {
		tier, size string
		nodes      int
	}{
		{"interactive", "48x48", 2}, {"production", "48x48", 1}, {"interactive", "48x48", 2},
		{"interactive", "160x90", 2}, {"production", "160x90", 1}, {"interactive", "48x48", 2},
	} {
		var created client.Video
		must(c.t, u.call("POST", "/v1/videos", "", map[string]any{"prompt": "a cat", "seed": i, "tier": v.tier, "size": v.size}, &created))
		created = u.awaitEnd(created.ID, wanTimeout)
		if *created.Outcome != client.StageSucceeded {
			c.t.Fatalf("video %d is %s: %+v", i, *created.Outcome, created.Error)
		}
		s := c.status(video.ID(created.ID).GangID())
		nodes := make(map[string]bool)
		for _, m := range s.Members {
			lanes[m.Lane] = true
			nodes[m.Node] = true
		}
		if s.Attempt != 1 || len(nodes) != v.nodes || s.Members.GPUs() != 2*v.nodes {
			c.t.Errorf("video %d ran on %+v in attempt %d, want 2 GPUs on each of %d nodes in attempt 1", i, s.Members, s.Attempt, v.nodes)
		}
		firstStep = append(firstStep, s.Times.Stepped-s.Accepted)
		if i == 0 { // From here on, a lane that loads the weights again fails.
			must(c.t, os.Rename(model, model+".hidden"))
			defer func() { must(c.t, os.Rename(model+".hidden", model)) }()
		}
	}
	if len(lanes) != 2 {
		c.t.Errorf("the videos used the lanes %v, want one on each node", slices.Sorted(maps.Keys(lanes)))
	}
	cold := firstStep[0]
	warm := firstStep[1:]
	c.t.Logf("submission to first step: cold %d ms, warm %v ms; slowest warm/cold = %.3f", cold, warm, float64(slices.Max(warm))/float64(cold))
}

// wanReference is an undisturbed render.
type wanReference struct {
	ganginfo.Status
	steps int
}

// undisturbedWan renders a video with enough steps to take minWanRun on this machine.
func (c *testCluster) undisturbedWan() wanReference {
	for steps := 75; ; steps *= 2 {
		s := c.awaitState(c.submitWan("background", steps), wanTimeout, gang.Succeeded)
		if s.RunMillis >= minWanRun.Milliseconds() || steps >= 600 {
			c.t.Logf("%d steps took %d ms", steps, s.RunMillis)
			return wanReference{s, steps}
		}
	}
}

// startCheckpointedWan submits a gang and waits until it runs with a checkpoint.
func (c *testCluster) startCheckpointedWan(steps int, attributes ...string) ganginfo.Status {
	return c.awaitWanCheckpoint(c.submitWan("background", steps, attributes...), 1)
}

// awaitWanCheckpoint waits until a gang runs and has a checkpoint from the given attempt.
func (c *testCluster) awaitWanCheckpoint(id gang.ID, attempt int) (s ganginfo.Status) {
	c.eventually(wanTimeout, "the gang has a checkpoint", func() string {
		s = c.awaitState(id, wanTimeout, gang.Running)
		if len(s.Saved) == 0 || s.Saved[0].Attempt != attempt {
			return fmt.Sprintf("the gang's progress is %+v", s.Progress)
		}
		return ""
	})
	return s
}

// requireWanResumed checks that a gang has resumed once from a checkpoint, and how many of its lanes stayed warm.
func (c *testCluster) requireWanResumed(before, s ganginfo.Status, wantWarm int) ganginfo.Status {
	c.t.Helper()
	if s.Attempt != 2 || s.Attempts[0].SavedStep == 0 {
		c.t.Fatalf("the attempts are %+v, want one resume from a checkpoint", s.Attempts)
	}
	c.t.Logf("resumed after step %d: %s", s.Attempts[0].SavedStep, s.Attempts[0].Why)
	warm := 0
	for _, m := range s.Members {
		if slices.ContainsFunc(before.Members, func(old gang.Member) bool { return old.Lane == m.Lane }) {
			warm++
		}
	}
	if warm != wantWarm {
		c.t.Errorf("the gang moved from %+v to %+v, want %d lanes reused", before.Members, s.Members, wantWarm)
	}
	return s
}

// preemptWan preempts a gang, and returns it once it has resumed on its warm lanes.
func (c *testCluster) preemptWan(want wanReference) ganginfo.Status {
	before := c.startCheckpointedWan(want.steps)
	c.awaitState(c.submitWan("interactive", 2), wanTimeout, gang.Succeeded)
	return c.requireWanResumed(before, c.awaitWanCheckpoint(before.ID, 2), 2)
}

func (c *testCluster) testKilledWanRank(want wanReference) {
	before := c.startCheckpointedWan(want.steps)
	c.ranks(before)[3].kill(c.t)
	if s := c.requireWanResumed(before, c.awaitState(before.ID, wanTimeout, gang.Succeeded), 1); s.Artifact.SHA256 != want.Artifact.SHA256 {
		c.t.Errorf("the video differs from the undisturbed one: PSNR %.1f dB", c.psnr(s, want.Status))
	}
}

func (c *testCluster) testShrinkWan(want wanReference) {
	before := c.startCheckpointedWan(want.steps, `elastic = { "2" = "20m", "4" = "10m" }`)
	c.occupyGPUs(2, 2)
	s := c.requireWanResumed(before, c.awaitState(before.ID, wanTimeout, gang.Succeeded), 1)
	if before.Members.GPUs() != 4 || s.Members.GPUs() != 2 {
		c.t.Errorf("the gang went from %d to %d GPUs, want 4 to 2", before.Members.GPUs(), s.Members.GPUs())
	}
	psnr := c.psnr(s, want.Status)
	c.t.Logf("PSNR against the undisturbed video: %.1f dB", psnr)
	if psnr < minWanPSNR {
		c.t.Errorf("want at least %d dB", minWanPSNR)
	}
}

// psnr compares the decoded videos of two gangs, in dB. It is +Inf if they are equal.
func (c *testCluster) psnr(a, b ganginfo.Status) float64 {
	decode := func(s ganginfo.Status) []byte {
		path := filepath.Join(filepath.Dir(c.dir), "blob", s.Artifact.Key)
		pixels, err := exec.Command("ffmpeg", "-v", "error", "-i", path, "-f", "rawvideo", "-").Output()
		must(c.t, err)
		return pixels
	}
	x, y := decode(a), decode(b)
	if len(x) == 0 || len(x) != len(y) {
		c.t.Fatalf("the videos decode to %d and %d bytes", len(x), len(y))
	}
	var squares float64
	for i := range x {
		d := float64(x[i]) - float64(y[i])
		squares += d * d
	}
	return 10 * math.Log10(255*255*float64(len(x))/squares)
}

// testMissingWanModel expects one attempt on each node, because a model may be missing on one node only.
func (c *testCluster) testMissingWanModel() {
	model := filepath.Join(c.dir, "no-such-model")
	c.registerWan(model)
	s := c.awaitState(c.submitForTest(withTemplate("diffusers", gangFile("missing", shape(1, 1), ""))), wanTimeout, gang.Failed)
	c.t.Log(s.Why)
	if s.Attempt != 2 || !strings.Contains(s.Why, runner.ClassBadModel) || strings.Contains(s.Why, model) {
		c.t.Errorf("the gang failed in attempt %d, want attempt 2 with %s and without the node's path", s.Attempt, runner.ClassBadModel)
	}
}
