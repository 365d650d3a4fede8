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

func init() {
	pytorchSubtests = append(pytorchSubtests, subtest{name: "wan rollout", run: testWanRollout})
}

// wanTraffic requests the same video repeatedly, and checks that each model version has its own result.
type wanTraffic struct {
	user
	versionByHash map[string]string // maps the hash of a video to the model version that produced it
	videoCount    int
}

func (w *wanTraffic) request() (v client.Video) {
	must(w.t, w.call("POST", "/v1/videos", "", map[string]any{"prompt": "a cat", "seed": 1}, &v))
	return v
}

// awaitAndCheck waits for a video to succeed, and returns its model version and its gang. It checks that the gang ran
// that version, and that no other version produced the same video.
func (w *wanTraffic) awaitAndCheck(v client.Video) (version string, s ganginfo.Status) {
	v = w.awaitEnd(v.ID, wanTimeout)
	if *v.Outcome != client.StageSucceeded {
		w.t.Fatalf("video %s of %s is %s: %+v", v.ID, v.Weights, *v.Outcome, v.Error)
	}
	s = w.status(video.ID(v.ID).GangID())
	if earlierVersion, seen := w.versionByHash[s.Artifact.SHA256]; seen && earlierVersion != v.Weights || s.Spec.Model != v.Weights {
		w.t.Errorf("a video of version %s ran on version %s, and equals an earlier video of version %q; want the same version throughout", v.Weights, s.Spec.Model, earlierVersion)
	}
	w.versionByHash[s.Artifact.SHA256] = v.Weights
	w.videoCount++
	return v.Weights, s
}

func (w *wanTraffic) requireVersion(v client.Video, want string) {
	w.t.Helper()
	if got, _ := w.awaitAndCheck(v); got != want {
		w.t.Errorf("the video has version %s, want %s", got, want)
	}
}

// wanModelName is the name of the weights that the videos of tiny.videos.hcl request. That file does not name them,
// so they have the name of the template.
const wanModelName = "diffusers"

// testWanRollout pushes two versions of the tiny Wan video model. On one template, it rolls out the second version
// and then rolls it back.
func testWanRollout(t *testing.T, c *testCluster) {
	dir := tinyWanModel(t)
	c.registerWan("/only/in/the/registry") // the path does not exist, so the weights must come from the registry
	operator := c.clientAs("operator.token")
	first, _ := pushWan(t, operator, dir)
	c.run("gangd", "model", "prefetch", wanModelName)
	traffic := &wanTraffic{user: c.user("rollout"), versionByHash: map[string]string{}}
	traffic.requireVersion(traffic.request(), first)

	// List the pieces of the first version. They are deleted after the second push, so that a node fails if it
	// downloads an unchanged file again.
	oldPieces, _ := filepath.Glob(filepath.Join(filepath.Dir(c.dir), "blob/weights/pieces/*"))
	changedBytes := retrainWan(t, dir)
	second, sent := pushWan(t, operator, dir)
	t.Logf("the second push sent %d of %d bytes", sent.Uploaded, sent.Total)
	if sent.Uploaded != changedBytes || len(oldPieces) == 0 {
		t.Errorf("want the second push to send only the changed file of %d bytes, and the first to have stored pieces (found %d)", changedBytes, len(oldPieces))
	}
	for _, piece := range oldPieces {
		must(t, os.Remove(piece))
	}

	traffic.rollOut(second)
	traffic.requireVersion(traffic.request(), first) // a rollout of 50% alternates, so the next video gets the old version
	c.run("gangd", "model", "promote", wanModelName)
	videoBeforeRollback := traffic.request()
	c.run("gangd", "model", "rollback", wanModelName)
	traffic.requireVersion(traffic.request(), first)
	traffic.requireVersion(videoBeforeRollback, second)
	t.Logf("%d videos\n%s", traffic.videoCount, c.run("gangd", "model", "status", wanModelName))
	if len(traffic.versionByHash) != 2 {
		t.Errorf("the results are %v, want one for each version", traffic.versionByHash)
	}
	c.run("gangd", "model", "remove", second)
	c.run("gangd", "model", "remove", "-all", wanModelName)
}

// rollOut restarts the leader during a rollout, and requests videos until one gets the candidate version.
func (w *wanTraffic) rollOut(candidate string) {
	w.run("gangd", "model", "rollout", "-detach", "-percent", "50", "-warm", "1", candidate)
	w.controlAgent("stop", "gangd-0")
	w.controlAgent("start", "gangd-0")
	w.eventually(wanTimeout, "a video gets the candidate", func() string {
		time.Sleep(time.Second) // paces the traffic
		v := w.request()
		ranks := w.allRanks()
		version, s := w.awaitAndCheck(v)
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

// retrainWan creates a new version of the model by halving the weights of its first transformer. It returns the size
// of the changed file.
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
