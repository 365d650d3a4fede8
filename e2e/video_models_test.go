package e2e

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/video"
)

const (
	videoModelsPort = 21600
	// paceRequest is the file that makes testdata/paced_diffusers.py slow down the next video.
	paceRequest = "/home/pace"
	// longSeed is too large for a JavaScript number.
	longSeed int64 = 1234567890123456789
)

// videoRequest is the body of POST /v1/videos.
type videoRequest map[string]any

func (r videoRequest) with(name string, value any) videoRequest {
	out := maps.Clone(r)
	out[name] = value
	return out
}

// TestVideoModels serves tiny models with the current diffusers from `gangd dev`, without root and at its
// defaults, and preempts each once. One SDK renders the undisturbed video, and the other the preempted one.
func TestVideoModels(t *testing.T) {
	waitInQueue(t)
	m := startModelServer(t, []string{"wan-lora", "ltx2", "skyreels", "ltx-two-stage"})
	python, node := pythonRenderer(t), nodeRenderer(t)
	request := func(model string) videoRequest {
		return videoRequest{"model": model, "prompt": "a cat", "seed": fmt.Sprint(longSeed), "tier": "production"}
	}
	t.Run("the memory of a lane with a whole node", func(t *testing.T) { m.with(t).checkLaneSizes() })
	m.occupy(6)
	t.Run("two stages of LTX on two ranks", func(t *testing.T) {
		got, _ := m.with(t).checkPreemption(python, node, request("ltx-two-stage"))
		if gpus := got.gang.Members[0].GPUs; len(gpus) != 2 {
			t.Errorf("the video ran on %v, want two GPUs", gpus)
		}
	})
	t.Run("a long prompt on two ranks", func(t *testing.T) { m.with(t).checkLongPrompt() })
	m.occupy(1)
	t.Run("switches without loading again", func(t *testing.T) { m.with(t).checkSwitches("wan-lora", "ltx2") })
	t.Run("Wan with a step cache and a LoRA pair", func(t *testing.T) {
		m := m.with(t)
		draft := request("wan-lora").with("tier", "interactive")
		plain := m.create(draft).wait()
		// The preempting video has no LoRA, and runs in the same process.
		_, between := m.checkPreemption(python, node, request("wan-lora").with("lora", "lightning"))
		styled := m.render(node, draft.with("lora", "lightning")).wait()
		if !bytes.Equal(between.content, plain.content) || bytes.Equal(styled.content, plain.content) {
			t.Error("want the LoRA to change its own video, and no other")
		}
		// Unlike the pair, this LoRA has no file for the second expert.
		halfStyled := m.render(node, draft.with("lora", "anime")).wait()
		if plain.warned() || styled.warned() || !halfStyled.warned() {
			t.Errorf("warnings: without a LoRA %v, with a pair %v, with a single file %v; want a warning only for the last", plain.warnings, styled.warnings, halfStyled.warnings)
		}
		if lane := plain.gang.Members[0].Lane; between.gang.Members[0].Lane != lane || styled.gang.Members[0].Lane != lane {
			t.Errorf("want all videos in lane %s: %+v, %+v", lane, between.gang.Members, styled.gang.Members)
		}
	})
	t.Run("LTX-2 with sound", func(t *testing.T) {
		got, _ := m.with(t).checkPreemption(node, python, request("ltx2"))
		probe := exec.CommandContext(t.Context(), "ffprobe", "-show_entries", "stream=codec_name,start_time,duration", "-of", "csv=p=0", "-")
		probe.Stdin = bytes.NewReader(got.content)
		streams, err := probe.Output()
		must(t, err)
		if want := "h264,0.000000,2.125000\naac,0.000000,2.125000\n"; string(streams) != want {
			t.Errorf("the streams are %q, want %q", streams, want)
		}
	})
	t.Run("SkyReels in chunks", func(t *testing.T) { m.with(t).checkPreemption(node, python, request("skyreels")) })
}

// checkLongPrompt requires a warning for a prompt that LTX truncates, and that no log contains the prompt's words.
func (m modelServer) checkLongPrompt() {
	// The tiny tokenizer has a token for each letter and each space.
	prompt := strings.Repeat("boat ", 60) + "zebra"
	got := m.create(videoRequest{"model": "ltx-two-stage", "prompt": prompt, "tier": "production"}).wait()
	want := []client.VideoWarning{{Code: "prompt_truncated", Message: "The model read only the first 255 of the prompt's 306 tokens."}}
	if !slices.Equal(got.warnings, want) {
		m.t.Errorf("the warnings are %+v, want %+v", got.warnings, want)
	}
	// The runner logs its warning after diffusers has logged the truncation.
	(&testCluster{t: m.t}).eventually(wanTimeout, "the warning reaches a log", func() string {
		if len(m.logsWith("gangrun: warning: prompt_truncated")) == 0 {
			return "no log has the warning"
		}
		return ""
	})
	if logs := m.logsWith("zebra|boat boat"); len(logs) > 0 {
		m.t.Errorf("these logs have words of the prompt: %q", logs)
	}
}

// logsWith returns the paths of the cluster's logs that match a regular expression.
func (m modelServer) logsWith(pattern string) []string {
	isLog := regexp.MustCompile(`\.(log|stdout|stderr)(\.\d+)?$`)
	words := regexp.MustCompile(pattern)
	var found []string
	err := filepath.WalkDir(m.dataDir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() || !isLog.MatchString(path) {
			return ignoreRemoved(err)
		}
		text, err := os.ReadFile(path)
		if words.Match(text) {
			found = append(found, path)
		}
		return ignoreRemoved(err)
	})
	must(m.t, err)
	return found
}

// ignoreRemoved drops the error for a file that the running cluster has deleted.
func ignoreRemoved(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// modelServer is a `gangd dev` cluster with one node of eight GPUs.
type modelServer struct {
	*installation
	api     *client.Client
	dataDir string // holds the logs of the agents and of the jobs
}

func (m modelServer) with(t *testing.T) modelServer {
	i := *m.installation
	i.t = t
	return modelServer{&i, m.api, m.dataDir}
}

// startModelServer follows docs/guides/video-model.md.
func startModelServer(t *testing.T, kinds []string) modelServer {
	i := newInstallation(t, videoModelsPort)
	python := gangrunPython(t)
	shipped := i.dir + "/usr/share/gangd/jobspecs/"
	// The shared environment has gangrun's requirements, but not gangrun.
	sources, command := i.dir+"/gangrun-src", i.dir+"/gangrun-diffusers"
	must(t, os.CopyFS(sources, os.DirFS("../jobspecs/gangrun/src")))
	i.run(exec.Command("install", "testdata/paced_diffusers.py", sources))
	script := fmt.Appendf(nil, "#!/bin/sh\nexec %q %q %q\n", python, sources+"/paced_diffusers.py", i.dir+paceRequest)
	must(t, os.WriteFile(command, script, 0o755))
	build := []string{"env", "PYTHONPATH=" + sources, python, "-m", "gangrun.diffusers.tiny_model"}
	for _, kind := range kinds {
		build = append(build, "--kind", kind)
	}
	i.run(i.asUser(append(build, "models")...))
	dev, banner := i.startDev("-nodes", "1", "-config", shipped+"diffusers/models.videos.hcl")
	t.Cleanup(func() { must(t, dev.Process.Signal(syscall.SIGTERM)) })
	i.run(i.withTokens("nomad", "job", "run",
		"-var", "command="+command, "-var", `env={GANGRUN_DEVICE="cpu", GLOO_SOCKET_IFNAME="lo", OMP_NUM_THREADS="1", HF_HUB_OFFLINE="1"}`,
		shipped+"diffusers/diffusers.nomad.hcl"))
	for _, kind := range kinds {
		i.run(i.asUser("gangd", "model", "push", kind, "models/"+kind))
	}
	logs := regexp.MustCompile(`Logs: +(\S+)`).FindStringSubmatch(banner)
	if logs == nil {
		t.Fatal("gangd dev did not print the directory of its logs")
	}
	return modelServer{i, i.api(), filepath.Dir(logs[1])}
}

// occupy holds GPUs until the cluster stops.
func (m modelServer) occupy(gpus int) {
	occupant := gangFile("occupant", shape(gpus, gpus, `tier = "interactive"`, `estimate = "2h"`), smallParams+"steps = 1000\nstep_ms = 5000")
	created, err := m.api.SubmitFile(m.ctx, []byte(occupant))
	must(m.t, err)
	m.await(created.Gangs[0].ID, "the occupant runs", func(g client.Gang) bool { return g.Progress != nil })
}

func (m modelServer) await(id, what string, done func(client.Gang) bool) {
	m.t.Helper()
	(&testCluster{t: m.t}).eventually(wanTimeout, what, func() string {
		g, err := m.api.Gang(m.ctx, id)
		switch {
		case err != nil: // a video's gang is submitted after moderation
			return err.Error()
		case done(g):
			return ""
		case g.State.Terminal():
			m.t.Fatalf("%s: gang %s is %s: %s", what, id, g.State, g.Why)
		}
		return fmt.Sprintf("the gang is %s: %s", g.State, g.Why)
	})
}

// checkPreemption has an interactive video of the same model (a draft) preempt the request halfway, and compares the
// result with an undisturbed video.
func (m modelServer) checkPreemption(first, second sdk, request videoRequest) (got, draft rendered) {
	request = request.with("num_inference_steps", 30)
	want := m.render(first, request).wait()
	must(m.t, os.WriteFile(m.dir+paceRequest, nil, 0o644))
	victim := m.render(second, request)
	// In a pipeline with stages or chunks, this is after the first one.
	m.await(victim.gangID(), "the video is half done", func(g client.Gang) bool {
		return g.Progress != nil && g.Progress.Step*2 > g.Progress.Steps
	})
	preemptor := m.create(request.with("tier", "interactive"))
	got = victim.wait()
	if got.gang.Attempt != 2 || got.gang.Attempts[0].SavedStep == 0 {
		m.t.Fatalf("the attempts are %+v, want one resume from a checkpoint", got.gang.Attempts)
	}
	m.t.Logf("resumed after step %d: %s", got.gang.Attempts[0].SavedStep, got.gang.Attempts[0].Why)
	if len(got.gang.Notices) > 0 {
		m.t.Errorf("a correct request has the notices %+v", got.gang.Notices)
	}
	if !bytes.Equal(got.content, want.content) {
		m.t.Error("the resumed video differs from the undisturbed one")
	}
	return got, preemptor.wait()
}

// sdk returns the command that renders a request into a file.
type sdk func(request, output string) *exec.Cmd

func pythonRenderer(t *testing.T) sdk {
	python := openAIPython(t)
	return func(request, output string) *exec.Cmd {
		return exec.CommandContext(t.Context(), python, "client/render.py", request, output)
	}
}

func nodeRenderer(t *testing.T) sdk {
	return func(request, output string) *exec.Cmd {
		return exec.CommandContext(t.Context(), "../.bin/client/node", "../.bin/client/render.mjs", request, output)
	}
}

// rendering is a video that has been created.
type rendering struct {
	modelServer
	id string
	// download waits for the video, and returns its content.
	download func() []byte
}

type rendered struct {
	gang     client.Gang
	content  []byte
	warnings []client.VideoWarning
}

func (r rendered) warned() bool {
	return slices.ContainsFunc(r.warnings, func(w client.VideoWarning) bool { return w.Code == "generation_warning" })
}

func (m modelServer) render(with sdk, request videoRequest) rendering {
	body, err := json.Marshal(request)
	must(m.t, err)
	output := filepath.Join(m.t.TempDir(), "video.mp4")
	var stderr bytes.Buffer
	cmd := with(string(body), output)
	cmd.Env = append(os.Environ(), "OPENAI_BASE_URL="+m.address()+"/v1", "OPENAI_API_KEY="+m.credentials().GangdToken)
	cmd.Stderr = &stderr
	stdout, err := cmd.StdoutPipe()
	must(m.t, err)
	must(m.t, cmd.Start())
	id, err := bufio.NewReader(stdout).ReadString('\n')
	if err != nil {
		m.t.Fatalf("%s: %v\n%s", cmd, cmd.Wait(), &stderr)
	}
	return rendering{m, strings.TrimSpace(id), func() []byte {
		if err := cmd.Wait(); err != nil {
			m.t.Fatalf("%s: %v\n%s", cmd, err, &stderr)
		}
		content, err := os.ReadFile(output)
		must(m.t, err)
		return content
	}}
}

// create requests a video with the Go client, because an SDK takes seconds to start.
func (m modelServer) create(request videoRequest) rendering {
	v, err := m.api.CreateVideo(m.ctx, client.VideoRequest{Model: request["model"].(string), Prompt: request["prompt"].(string), Tier: request["tier"].(string), Seed: new(longSeed)}, "")
	must(m.t, err)
	return rendering{m, v.ID, func() []byte {
		var content bytes.Buffer
		_, err := m.api.WaitVideo(m.ctx, v.ID)
		must(m.t, err)
		must(m.t, m.api.DownloadVideo(m.ctx, v.ID, client.VariantVideo, &content))
		return content.Bytes()
	}}
}

func (r rendering) gangID() string { return string(video.ID(r.id).GangID()) }

func (r rendering) wait() rendered {
	content := r.download()
	g, err := r.api.Gang(r.ctx, r.gangID())
	must(r.t, err)
	v, err := r.api.WaitVideo(r.ctx, r.id)
	must(r.t, err)
	return rendered{g, content, v.Warnings}
}
