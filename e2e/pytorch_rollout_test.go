package e2e

import (
	"encoding/binary"
	"math"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/video"
)

func init() { pytorchParts = append(pytorchParts, part{"wan rollout", 0, wanRollout}) }

// wanTraffic requests the same video repeatedly, and checks that each model version has its own result.
type wanTraffic struct {
	user
	results map[string]string // version by artifact hash
	videos  int
}

func (w *wanTraffic) request() (v client.Video) {
	must(w.t, w.call("POST", "/v1/videos", "", map[string]any{"prompt": "a cat", "seed": 1}, &v))
	return v
}

func (w *wanTraffic) finish(v client.Video) (version string, s ganginfo.Status) {
	v = w.awaitEnd(v.ID, wanTimeout)
	if *v.Outcome != client.StageSucceeded {
		w.t.Fatalf("video %s of %s is %s: %+v", v.ID, v.Weights, *v.Outcome, v.Error)
	}
	s = w.status(video.ID(v.ID).GangID())
	if other, seen := w.results[s.Artifact.SHA256]; seen && other != v.Weights || s.Spec.Model != v.Weights {
		w.t.Errorf("a video of %s ran on %s, and has the result of %q", v.Weights, s.Spec.Model, other)
	}
	w.results[s.Artifact.SHA256] = v.Weights
	w.videos++
	return v.Weights, s
}

func (w *wanTraffic) expect(v client.Video, want string) {
	w.t.Helper()
	if got, _ := w.finish(v); got != want {
		w.t.Errorf("the video has version %s, want %s", got, want)
	}
}

// wanModelName is the model that the videos of tiny.videos.hcl request. It defaults to their template's name.
const wanModelName = "diffusers"

// wanRollout pushes two versions of the tiny Wan model, and rolls the second out and back on one template.
func wanRollout(t *testing.T, c *testCluster) {
	dir := tinyWanModel(t)
	c.registerWan("/only/in/the/registry")
	operator := c.clientAs("operator.token")
	first, _ := pushWan(t, operator, dir)
	c.run("gangd", "model", "prefetch", wanModelName)
	traffic := &wanTraffic{user: c.user("rollout"), results: map[string]string{}}
	traffic.expect(traffic.request(), first)

	// Nodes that downloaded an unchanged file again would now fail.
	old, _ := filepath.Glob(filepath.Join(filepath.Dir(c.dir), "blob/weights/pieces/*"))
	changed := retrainWan(t, dir)
	second, sent := pushWan(t, operator, dir)
	t.Logf("the second push sent %d of %d bytes", sent.Uploaded, sent.Total)
	if sent.Uploaded != changed || len(old) == 0 {
		t.Errorf("want the %d bytes of the changed file, beside %d old pieces", changed, len(old))
	}
	for _, piece := range old {
		must(t, os.Remove(piece))
	}

	traffic.rollOut(second)
	traffic.expect(traffic.request(), first) // every other request
	c.run("gangd", "model", "promote", wanModelName)
	accepted := traffic.request()
	c.run("gangd", "model", "rollback", wanModelName)
	traffic.expect(traffic.request(), first)
	traffic.expect(accepted, second)
	t.Logf("%d videos\n%s", traffic.videos, c.run("gangd", "model", "status", wanModelName))
	if len(traffic.results) != 2 {
		t.Errorf("the results are %v, want one for each version", traffic.results)
	}
	c.run("gangd", "model", "remove", second)
	c.run("gangd", "model", "remove", "-all", wanModelName)
}

// rollOut restarts the leader in mid-rollout, and sends videos until one gets the candidate.
func (w *wanTraffic) rollOut(candidate string) {
	w.run("gangd", "model", "rollout", "-detach", "-percent", "50", "-warm", "1", candidate)
	w.agent("stop", "gangd-0")
	w.agent("start", "gangd-0")
	w.eventually(wanTimeout, "a video gets the candidate", func() string {
		time.Sleep(time.Second) // paces the traffic
		v := w.request()
		ranks := w.allRanks()
		version, s := w.finish(v)
		if version != candidate {
			return w.run("gangd", "model", "status", wanModelName)
		}
		for _, p := range ranks {
			if p.getenv("GANGD_LANE") == string(s.Members[0].Lane) {
				return ""
			}
		}
		w.t.Errorf("the candidate's first video did not run in the warmed lane: %+v", s.Members)
		return ""
	})
}

func pushWan(t *testing.T, operator *client.Client, dir string) (version string, sent client.PushProgress) {
	v, err := operator.PushModel(t.Context(), wanModelName, dir, client.PushOptions{Progress: func(p client.PushProgress) { sent = p }})
	must(t, err)
	return gang.Pin{Name: wanModelName, Digest: v.Digest}.String(), sent
}

// retrainWan halves the weights of one expert, and returns the size of its file.
func retrainWan(t *testing.T, dir string) int64 {
	path := filepath.Join(dir, "transformer/diffusion_pytorch_model.safetensors")
	data, err := os.ReadFile(path)
	must(t, err)
	for rest := data[8+binary.LittleEndian.Uint64(data):]; len(rest) >= 4; rest = rest[4:] { // float32 values follow the header
		binary.LittleEndian.PutUint32(rest, math.Float32bits(math.Float32frombits(binary.LittleEndian.Uint32(rest))/2))
	}
	must(t, os.WriteFile(path, data, 0o644))
	return int64(len(data))
}
