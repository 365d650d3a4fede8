package e2e

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

const multiNodeTemplate = "sglang-multi-node"

// engineTimeout allows for the real engine's start, during which every node imports PyTorch.
const engineTimeout = 10 * time.Minute

// TestSGLang runs the real engine, with one worker on each node.
func TestSGLang(t *testing.T) {
	waitInQueue(t)
	python := providePython(t, "sglang")
	weights := t.TempDir()
	if out, err := exec.Command(python, "testdata/tiny_wan.py", weights+"/Wan2.1-T2V-14B-Diffusers").CombinedOutput(); err != nil {
		t.Fatalf("make the weights: %v\n%s", err, out)
	}
	// On the CPU, SGLang chooses no parallelism, and its Ulysses attention needs 32-bit floats.
	command := fmt.Sprintf(`"env", "TORCH_COMPILE_DISABLE=1", "OMP_NUM_THREADS=1", "HOME=%s", %q, "serve",
		"--ulysses-degree", "{gpus}", "--warmup-mode", "off",
		"--dit-precision", "fp32", "--text-encoder-precisions", "fp32", "--vae-decode-precision", "fp32"`,
		t.TempDir(), filepath.Join(filepath.Dir(python), "sglang"))
	spans := func(nodes int) func(*testing.T, *testCluster) {
		return func(t *testing.T, c *testCluster) {
			c.registerEngine(multiNodeTemplate, command, weights)
			e := spanningEngine{testCluster: c, members: nodes, gpusPerNode: 1, steps: 100, setHeld: func(bool) {}}
			e.testServing()
			e.testReportsTruncatedPrompt()
		}
	}
	c := startCluster(t, clusterOptions{basePort: 16400, clients: 4, vars: map[string]string{"lane_idle": "10m", "heartbeat_grace": "20s"}})
	c.runSubtests(t, subtest{name: "on two nodes", nodes: 2, run: spans(2)}, subtest{name: "on four nodes", nodes: 4, run: spans(4)})
}

// spansNodesWithFakeEngine returns a test that runs the fake engine on whole nodes. The engine repeats a step for as
// long as the test holds it.
func spansNodesWithFakeEngine(nodes int) func(*testing.T, *testCluster) {
	return func(t *testing.T, c *testCluster) {
		release := filepath.Join(c.registerEngine(multiNodeTemplate, c.fakeEngineCommand(), ""), "release")
		hold := func(held bool) {
			if held {
				must(t, os.Remove(release))
			} else {
				must(t, os.WriteFile(release, nil, 0o644))
			}
		}
		hold(false)
		e := spanningEngine{testCluster: c, members: nodes, gpusPerNode: 8, steps: 4, setHeld: hold}
		e.testServing()
	}
}

// spanningEngine is a video model whose engine runs on all eligible nodes.
type spanningEngine struct {
	*testCluster
	members, gpusPerNode, steps int
	// setHeld(true) keeps a long video from ending, and setHeld(false) lets it end. It does nothing for an engine
	// whose steps are slow enough anyway.
	setHeld func(held bool)

	api *client.Client
}

// testServing cancels, preempts and crashes videos. Each resumed video must equal the undisturbed one, and only the
// loss of a member may reload the engine.
func (e *spanningEngine) testServing() {
	t := e.t
	e.configureModel()
	e.occupyOtherGPUs()

	first := e.create("a lengthy voyage", "production")
	want := e.awaitContent(first, 1)
	warm := e.lanesOf(first)
	if other := e.awaitContent(e.create("a fox", "production"), 1); bytes.Equal(other, want) {
		t.Fatal("the prompt does not change the video")
	}

	cancelled := e.startHeldVideo()
	_, err := e.api.CancelVideo(t.Context(), cancelled)
	must(t, err)
	e.awaitState(e.gangOf(cancelled), waitTimeout, gang.Cancelled)
	e.setHeld(false)

	preempted := e.startHeldVideo()
	urgent := e.create("a fox", "interactive")
	e.awaitContent(urgent, 1)
	e.setHeld(false)
	if got := e.awaitContent(preempted, 2); !bytes.Equal(got, want) {
		t.Error("the preempted video differs from the undisturbed one")
	}
	for _, id := range []string{cancelled, urgent, preempted} {
		if got := e.lanesOf(id); !slices.Equal(got, warm) {
			t.Errorf("video %s ran in the lanes %v, want the warm %v", id, got, warm)
		}
	}

	crashed := e.startHeldVideo()
	engines := e.killLastMember(crashed)
	e.awaitReaped(engines, waitTimeout)
	e.setHeld(false)
	if got := e.awaitContent(crashed, 2); !bytes.Equal(got, want) {
		t.Error("the restarted video differs from the undisturbed one")
	}
	if logs := e.run("gangd", "logs", string(e.gangOf(crashed))); strings.Contains(logs, "voyage") {
		t.Errorf("the prompt is in the log:\n%s", logs)
	}
}

func (e *spanningEngine) testReportsTruncatedPrompt() {
	id := e.create(strings.Repeat("a", 600), "production") // one token for each letter
	e.awaitContent(id, 1)
	v, err := e.api.Video(e.t.Context(), id)
	must(e.t, err)
	if len(v.Warnings) != 1 || !strings.Contains(v.Warnings[0].Message, "first 511") {
		e.t.Errorf("the warnings are %+v, want one about the truncated prompt", v.Warnings)
	}
}

func (e *spanningEngine) configureModel() {
	model := fmt.Sprintf(`videos {
  model "wide" {
    template      = %q
    weights       = "wan-14b"
    sizes         = ["64x64"]
    seconds       = [1]
    fps           = 9
    steps         = %d
    gpus_per_node = %d
    measured "64x64" {
      seconds = 1
      took    = { "%d" = "10m" }
    }
    tier "production" { within = "15m" }
    tier "interactive" { within = "15m" }
  }
`, multiNodeTemplate, e.steps, e.gpusPerNode, e.members*e.gpusPerNode)
	e.configOf("gangd-0").reload(`tier "production" { protected = "0s" }`, "\nvideos {\n", "\n"+model)
	var err error
	e.api, err = client.New(client.Config{Address: e.gangdURL, HTTPClient: &e.client})
	must(e.t, err)
}

// occupyOtherGPUs fills the GPUs that the engine does not use, so that a second video cannot run beside the first.
func (e *spanningEngine) occupyOtherGPUs() {
	perNode := 8 - e.gpusPerNode
	if perNode == 0 {
		return
	}
	e.registerSleepingTemplate("filler")
	id := e.submit(fmt.Sprintf("gang \"filler\" {\ntemplate = \"filler\"\ntier = \"interactive\"\ngpus = %d\ngpus_per_node = %d\n}",
		e.members*perNode, perNode))
	e.t.Cleanup(func() { e.cancel(id) })
	e.awaitState(id, waitTimeout, gang.Running)
}

func (e *spanningEngine) create(prompt, tier string) string {
	v, err := e.api.CreateVideo(e.t.Context(), client.VideoRequest{Model: "wide", Prompt: prompt, Tier: tier, Seed: new(int64(1))}, "")
	must(e.t, err)
	return v.ID
}

// startHeldVideo creates a video that the engine holds, and returns its ID once it has completed a step.
func (e *spanningEngine) startHeldVideo() string {
	e.setHeld(true)
	id := e.create("a lengthy voyage", "production")
	gangID := e.gangOf(id)
	e.eventually(engineTimeout, "the first step", func() string {
		s := e.status(gangID)
		return missingUnless(s.Progress != nil && s.Progress.Step > 0, "the gang is %s: %s", s.State, s.Why)
	})
	return id
}

// awaitContent returns the content of a video that must succeed in the given attempt.
func (e *spanningEngine) awaitContent(id string, attempt int) []byte {
	e.t.Helper()
	s := e.awaitState(e.gangOf(id), engineTimeout, gang.Succeeded)
	if s.Attempt != attempt {
		e.t.Fatalf("video %s took %d attempts, want %d: %+v", id, s.Attempt, attempt, s.Attempts)
	}
	_, err := e.api.WaitVideo(e.t.Context(), id)
	must(e.t, err)
	var content bytes.Buffer
	must(e.t, e.api.DownloadVideo(e.t.Context(), id, "video", &content))
	return content.Bytes()
}

func (e *spanningEngine) gangOf(id string) (gangID gang.ID) {
	e.eventually(waitTimeout, "the video has a gang", func() string {
		v, err := e.api.Video(e.t.Context(), id)
		must(e.t, err)
		gangID = gang.ID(v.Gang)
		exists := gangID != "" && e.get("/v1/gangs/"+v.Gang, new(ganginfo.Status)) == nil
		return missingUnless(exists, "the video is %s: %+v", v.Stage, v.Error)
	})
	return gangID
}

// lanesOf returns the lanes of a video's gang, and requires each member to be on a different node.
func (e *spanningEngine) lanesOf(id string) (lanes []gang.LaneID) {
	nodes := make(map[string]bool)
	for _, m := range e.status(e.gangOf(id)).Members {
		lanes = append(lanes, m.Lane)
		nodes[m.Node] = true
	}
	if len(nodes) != e.members {
		e.t.Fatalf("video %s ran on %d nodes, want %d", id, len(nodes), e.members)
	}
	return lanes
}

// killLastMember kills the engine's server on the last member, and returns the server processes of all members.
func (e *spanningEngine) killLastMember(id string) (servers []process) {
	for _, member := range e.status(e.gangOf(id)).Lanes {
		candidates := e.processesOf(member.NodeName)
		at := slices.IndexFunc(candidates, func(p process) bool { return strings.Contains(p.cmdline, "--node-rank") })
		if at < 0 {
			e.t.Fatalf("member %d runs no engine", member.Member)
		}
		servers = append(servers, candidates[at])
	}
	servers[len(servers)-1].kill(e.t)
	return servers
}
