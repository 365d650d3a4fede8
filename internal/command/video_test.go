package command

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/commandtest"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/video"
)

const videoFile = "moov!"

// videoID pads a name to the length of an ID.
func videoID(name string) string { return "video_" + name + strings.Repeat("0", 26-len(name)) }

func testVideos() (map[string]client.Video, []ganginfo.Status) {
	videos := make(map[string]client.Video)
	for name, v := range map[string]client.Video{
		"queued": {Status: client.VideoQueued, Stage: client.StageQueued, Reason: "the tenant has 4 active videos", QueuePosition: 7,
			ExpectedStart: commandtest.Now.Unix() + 840, DeadlineAt: commandtest.Now.Unix() + 600, DeadlineAtRisk: true,
			Version: "wan-2.2@3f9c2a71d04e", IgnoredFields: []string{"flow_shift", "n"}},
		"running": {Status: client.VideoInProgress, Stage: client.StageRunning},
		"done":    {Status: client.VideoCompleted, Stage: client.StageSucceeded},
		"failed":  {Status: client.VideoFailed, Stage: client.StageFailed, Error: &client.VideoError{Code: "generation_failed", Message: "the model failed"}},
		"unchecked": {Status: client.VideoFailed, Stage: client.StageFailed,
			Error: &client.VideoError{Code: "moderation.unavailable", Message: "moderation is unavailable", Cause: "dial tcp 10.0.0.9:443: connection refused"}},
		"rejected": {Status: client.VideoFailed, Stage: client.StageRejected, Error: &client.VideoError{Code: "moderation.input.text", Message: "the prompt was rejected by moderation"},
			Moderation: []client.Verdict{{Stage: "input", Flagged: true, Categories: []string{"violence"}, Scores: map[string]float64{"violence": 0.93}, Policy: "7c1d"}}},
	} {
		v.ID = videoID(name)
		v.Tenant = "acme"
		v.Tier = "production"
		v.ModelVersion = "wan-2.2"
		v.Size = "1280x720"
		v.Seconds = "4"
		v.CreatedAt = commandtest.Epoch.Unix()
		videos[v.ID] = v
	}
	var gangs []ganginfo.Status
	for name, state := range map[string]gang.State{"running": gang.Running, "done": gang.Succeeded, "failed": gang.Failed, "deleted": gang.Succeeded} {
		g := ganginfo.Status{Spec: &gang.Spec{Video: videoID(name)}, Record: gang.Record{
			ID: video.ID(videoID(name)).GangID(), State: state, Tenant: "acme", Tier: "production", GPUs: 8, Accepted: commandtest.MillisAfter(0),
		}}
		if state == gang.Failed {
			g.Why = "rank 3 said: CUDA out of memory"
		}
		gangs = append(gangs, g)
	}
	return videos, gangs
}

// startWithVideos serves video routes in front of a fakeScheduler. Paths that start with forbidden get status 403.
func startWithVideos(t *testing.T, forbidden string) session {
	videos, gangs := testVideos()
	agent, err := url.Parse(startAgent(t, &fakeScheduler{gangs: gangs}))
	if err != nil {
		t.Fatal(err)
	}
	refuse := func(w http.ResponseWriter, status int, code, message string) {
		w.WriteHeader(status)
		_ = json.NewEncoder(w).Encode(client.ErrorBody{Error: client.ErrorDetail{Code: code, Message: message}})
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		rest, isVideo := strings.CutPrefix(r.URL.Path, "/v1/videos/")
		id, action, _ := strings.Cut(rest, "/")
		v, exists := videos[id]
		switch {
		case forbidden != "" && strings.HasPrefix(r.URL.Path, forbidden):
			refuse(w, http.StatusForbidden, client.CodeForbidden, "permission denied")
		case !isVideo:
			httputil.NewSingleHostReverseProxy(agent).ServeHTTP(w, r)
		case !exists:
			refuse(w, http.StatusNotFound, client.CodeNotFound, "no resource with this ID exists")
		case action == "content":
			w.Header().Set("ETag", fmt.Sprintf(`"%x"`, sha256.Sum256([]byte(videoFile))))
			fmt.Fprint(w, videoFile)
		case action == "events":
			v.Status = client.VideoCompleted
			v.Stage = client.StageSucceeded
			v.Reason = ""
			data, _ := json.Marshal(v)
			fmt.Fprintf(w, "event: done\nid: 1\ndata: %s\n\n", data)
		case action == "cancel" && v.Status.Terminal():
			refuse(w, http.StatusConflict, client.CodeEnded, "the video has already finished")
		case action == "cancel" && v.Stage == client.StageQueued:
			v.Status = client.VideoFailed
			v.Stage = client.StageCancelled
			fallthrough
		default:
			_ = json.NewEncoder(w).Encode(v)
		}
	}))
	t.Cleanup(server.Close)
	return session{address: server.URL}
}

// videoCommands replaces each @name with a video ID.
func videoCommands(lines ...string) []string {
	for i, line := range lines {
		words := strings.Fields(line)
		for j, word := range words {
			if name, isPlaceholder := strings.CutPrefix(word, "@"); isPlaceholder {
				words[j] = videoID(name)
			}
		}
		lines[i] = strings.Join(words, " ")
	}
	return lines
}

func TestLookupVideo_Commands(t *testing.T) {
	compareSession(t, "videos", startWithVideos(t, ""), videoCommands(
		"status @queued", "status @rejected", "status @failed", "status @deleted", "status @missing", "status video_12",
		"explain @rejected", "explain @running", "logs @rejected", "logs @failed", "hold @queued", "hold @running",
		"cancel @queued", "cancel @running", "cancel @done", "cancel @running @done @queued @queued", "cancel -dry-run @queued",
		"wait @queued", "wait @done @rejected", "download @rejected out.mp4", "status @unchecked", "wait @unchecked")...)
}

func TestLookupVideo_TokenCannotReadVideos(t *testing.T) {
	compareSession(t, "videos-gang-only", startWithVideos(t, "/v1/videos"), videoCommands("wait @failed", "cancel @running", "status @queued")...)
}

func TestLookupVideo_TokenCannotReadGangs(t *testing.T) {
	compareSession(t, "videos-video-only", startWithVideos(t, "/v1/gangs"), videoCommands("status @failed", "logs @failed", "cancel @queued @running", "status @missing")...)
}

func TestDownload_Video(t *testing.T) {
	s := startWithVideos(t, "")
	path := filepath.Join(t.TempDir(), "out.mp4")
	s.args = []string{"download", videoID("done"), path}
	code, _, errOut := runCLI(t.Context(), s)
	if got, err := os.ReadFile(path); code != exit.OK || string(got) != videoFile {
		t.Errorf("exit %d (%s); the file has %q (%v), want %q", code, errOut, got, err, videoFile)
	}
}
