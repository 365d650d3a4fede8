package e2e

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// TestEngines runs an inference engine's template on the production profile.
func TestEngines(t *testing.T) {
	waitInQueue(t)
	startTenantsClusterOf(t, 4).runSubtests(t,
		subtest{name: "an engine serves videos", nodes: 1, run: testEngineServesVideos},
		subtest{name: "on two nodes", nodes: 2, run: spansNodesWithFakeEngine(2)},
		subtest{name: "on four nodes", nodes: 4, run: spansNodesWithFakeEngine(4)},
	)
}

const engineModel = `videos {
  model "engine" {
    template = "sglang"
    weights  = "wan-1.3b"
    sizes    = ["160x90"]
    seconds  = [2]
    fps      = 8
    steps    = 4
    measured "160x90" {
      seconds = 2
      took    = { "2" = "10s" }
    }
    tier "production" { within = "5m" }
  }
`

// engineStart is what the fake engine records when it starts.
type engineStart struct{ PID, Worker, Port, GPUs int }

// testEngineServesVideos runs SGLang's shipped template with a fake engine, whose faults are selected by the prompt.
func testEngineServesVideos(t *testing.T, c *testCluster) {
	starts := c.registerFakeEngine()
	c.configOf("gangd-0").reload("", "\nvideos {\n", "\n"+engineModel)
	c.run("nomad", "job", "run", "-detach", filepath.Join(c.root, "jobspecs/custom/custom.nomad.hcl"))
	director := c.tenant("director")
	call := func(method, path, body string) (v client.Video) {
		request, err := http.NewRequest(method, c.gangdURL+"/v1/videos"+path, strings.NewReader(body))
		must(t, err)
		request.Header.Set("Content-Type", "application/json")
		response, err := director.client.Do(request)
		must(t, err)
		defer response.Body.Close()
		if err := json.NewDecoder(response.Body).Decode(&v); err != nil || response.StatusCode != http.StatusOK {
			t.Fatalf("%s %s: %s, %+v, %v", method, request.URL, response.Status, v.Error, err)
		}
		return v
	}
	runUntil := func(prompt string, done func(client.Video) bool) client.Video {
		v := call("POST", "", fmt.Sprintf(`{"model": "engine", "prompt": %q}`, prompt))
		c.eventually(2*waitTimeout, prompt, func() string {
			v = call("GET", "/"+v.ID, "")
			return missingUnless(done(v), "the video is %s at %d%%", v.Stage, v.Progress)
		})
		return v
	}
	requireEnd := func(prompt string, want client.VideoStatus, wantStarts int) {
		t.Helper()
		v := runUntil(prompt, func(v client.Video) bool { return v.Status == client.VideoCompleted || v.Status == client.VideoFailed })
		if v.Status != want || len(starts()) != wantStarts {
			t.Fatalf("%q is %s (%+v) after %d engine starts, want %s after %d", prompt, v.Status, v.Error, len(starts()), want, wantStarts)
		}
		c.eventually(waitTimeout, "the GPUs are free", c.describeHeldGPU)
	}
	hasStepped := func(client.Video) bool { // reads the gang's progress, because the video's own omits a step within its first seconds
		for _, n := range c.nodes() {
			for _, gpu := range n.GPUs {
				if gpu.Gang != "" {
					progress := c.status(gang.ID(gpu.Gang)).Progress
					return progress != nil && progress.Step == 1
				}
			}
		}
		return false
	}
	cancel := func(prompt string) {
		call("DELETE", "/"+runUntil(prompt, hasStepped).ID, "")
		c.eventually(waitTimeout, "the GPUs are free", c.describeHeldGPU)
	}

	requireEnd("a crash", client.VideoCompleted, 2)
	requireEnd("refuse this", client.VideoFailed, 2)
	cancel("an endless sea")
	requireEnd("a boat", client.VideoCompleted, 2)

	warm := starts()[1]
	if warm.GPUs != 2 {
		t.Errorf("the engine got %d GPUs, want 2", warm.GPUs)
	}
	connect := fmt.Sprintf("exec 3<>/dev/tcp/127.0.0.1/%d", warm.Port)
	must(t, exec.Command("nsenter", "--net", "--target", fmt.Sprint(warm.PID), "bash", "-c", connect).Run())
	other := c.tenant("bystander")
	job := other.submitCustom("bystander", fmt.Sprintf("LC_ALL=C bash -c '%s' 2>&1 || true", connect))
	c.awaitState(job, waitTimeout, gang.Succeeded)
	requireSubstrings(t, other.run("gangd", "logs", string(job)), "Connection refused")
	requireEnd("a fox", client.VideoCompleted, 2)

	cancel("a held step")
	for _, p := range processes() {
		if slices.ContainsFunc(starts(), func(s engineStart) bool { return p.pid == s.PID || p.pid == s.Worker }) {
			t.Errorf("the GPUs are free while %q runs", p.cmdline)
		}
	}
}

// registerFakeEngine registers the template "sglang", and returns a function that lists its engines' starts.
func (c *testCluster) registerFakeEngine() func() []engineStart {
	t := c.t
	dir := c.registerEngine("sglang", c.fakeEngineCommand(), "")
	return func() (starts []engineStart) {
		lines, _ := os.ReadFile(dir + "/starts.jsonl") // missing until the first start
		for line := range bytes.Lines(lines) {
			var s engineStart
			must(t, json.Unmarshal(line, &s))
			starts = append(starts, s)
		}
		return starts
	}
}

// fakeEngineCommand returns the command that replaces SGLang's program in a configuration.
func (c *testCluster) fakeEngineCommand() string {
	program := filepath.Join(c.root, "jobspecs/gangrun/tests/engine/standins/videos.py")
	return fmt.Sprintf(`%q, "-B", %q, "sglang", "serve"`, gangrunPython(c.t), program)
}

// registerEngine registers one of SGLang's shipped templates with another command. If weights is empty, the model's
// path does not exist. It returns the directory in which a fake engine keeps its records.
func (c *testCluster) registerEngine(template, command, weights string) string {
	t := c.t
	dir := c.t.TempDir()
	jobspecs := filepath.Join(c.root, "jobspecs")
	adapter := fmt.Sprintf("#!/bin/sh\nSTANDIN_DIR=%q PYTHONPATH=%q exec %q -Bm gangrun.engine \"$@\"\n", dir, jobspecs+"/gangrun/src", gangrunPython(t))
	must(t, os.WriteFile(dir+"/adapter", []byte(adapter), 0o755))
	example := c.readFile(jobspecs, "engines", template+".toml")
	config := strings.NewReplacer(
		`"/opt/sglang/bin/sglang", "serve"`, command,
		`# model = "/models`, `model = "`+cmp.Or(weights, "/models"),
		"# model_names", "model_names",
	).Replace(example)
	must(t, os.WriteFile(dir+"/engine.toml", []byte(config), 0o644))
	c.run("nomad", "job", "run", "-detach", "-var", "adapter="+dir+"/adapter", "-var", "config="+dir+"/engine.toml",
		"-var", "stop_timeout=8s", "-var", "memory=4096", "-var", ownUser(t), filepath.Join(jobspecs, "engines", template+".nomad.hcl"))
	t.Cleanup(func() { c.run("nomad", "job", "stop", "-purge", "-detach", template) })
	return dir
}
