package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

// testPipelineAcrossFailover runs the example pipeline. One leader sees the drafts succeed, and the next one passes
// their outputs to a plain command and a protocol runner.
func testPipelineAcrossFailover(t *testing.T, c *testCluster) {
	t.Cleanup(c.cancelAll)
	c.run("nomad", "job", "run", "jobspecs/pipeline/upscale.nomad.hcl")
	example, err := os.ReadFile(filepath.Join(c.root, "jobspecs/pipeline/film.gang.hcl"))
	must(t, err)
	const gated = "after_any = [\"gate\"]\n"
	file := strings.Replace(string(example), "  inputs", gated+"inputs", 1) +
		gangFile("gate", "gpus = 1\narray = \"0-119%1\"", smallParams+"steps = 1000\nstep_ms = 5000\n") +
		gangFile("doomed", "gpus = 1\nafter = [\"gate\"]", briefParams) +
		gangFile("remix", shape(2, 1, gated, `inputs = { image = "draft[2].thumbnail" }`), briefParams) +
		gangFile("control", "gpus = 1", briefParams)
	file = strings.ReplaceAll(file, "  template =", "checkpoint {}\ntemplate =") // spot nodes take only gangs with checkpoints
	receiver := c.receiveEndings(t)
	ids := strings.Fields(string(c.submit(file)))
	draft := ids[0]
	upscale := ids[1]
	gate := ids[2]
	dependent := gang.ID(ids[3])
	remix := gang.ID(ids[4])
	control := gang.ID(ids[5])
	c.run("gangd", "wait", draft, string(control))

	c.replaceLeader()
	receiver.open()
	c.eventually(waitTimeout, "the new leader explains the wait", func() string {
		if out, err := c.tryRun("gangd", "explain", upscale); !strings.Contains(out, "waiting for "+gate+" (0 of 120 done)\n") {
			return fmt.Sprint(out, err)
		}
		return ""
	})
	c.run("gangd", "cancel", gate)
	c.run("gangd", "wait", upscale, string(remix))
	receiver.await(map[string]string{
		"evt_" + draft:             "array.ended succeeded 3/3",
		"evt_" + string(control):   "gang.ended succeeded",
		"evt_" + gate:              "array.ended cancelled 0/120",
		"evt_" + string(dependent): "gang.ended cancelled",
		"evt_" + upscale:           "gang.ended succeeded",
		"evt_" + string(remix):     "gang.ended succeeded",
	})

	if s := c.status(dependent); s.State != gang.Cancelled || !strings.Contains(s.Why, "dependency gate-") {
		t.Errorf("the dependent of a cancelled array is %s, want it cancelled because of its dependency: %s", s.State, s.Why)
	}
	if c.status(remix).Artifact.SHA256 == c.status(control).Artifact.SHA256 {
		t.Error("the input image had no effect")
	}
	dir := t.TempDir()
	c.run("gangd", "download", draft, filepath.Join(dir, "drafts"))
	c.run("gangd", "download", upscale, filepath.Join(dir, "film"))
	for name, want := range map[string]string{"drafts/3.mp4": "320,180,20", "film/film.mp4": "640,360,60"} {
		out, err := exec.Command("ffprobe", "-v", "error", "-show_entries", "stream=width,height,nb_frames", "-of", "csv=p=0", filepath.Join(dir, name)).CombinedOutput()
		if err != nil || !strings.HasPrefix(string(out), want) {
			t.Errorf("width, height and frames of %s: %s, %v; want %s", name, out, err, want)
		}
	}
	c.awaitIdle(laneIdle + waitTimeout)
}

// replaceLeader kills the leader, and restarts it once another agent leads.
func (c *testCluster) replaceLeader() {
	agents := failoverCluster{testCluster: c}
	otherThan := func(old string) (name string) {
		c.eventually(waitTimeout, "an agent leads", func() string {
			name = agents.leader()
			if name == "" || name == old {
				return fmt.Sprintf("%q leads", name)
			}
			return ""
		})
		return name
	}
	old := otherThan("")
	agents.signal(old, syscall.SIGKILL)
	otherThan(old)
	c.controlAgent("start", old)
}
