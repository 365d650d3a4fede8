package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/ui/uitest"
	"github.com/gangd/gangd/internal/video"
)

var (
	burstSize     = flag.Int("videos", 12, "how many videos are requested in a burst")
	promptsFile   = flag.String("prompts", "", "a file with the prompts of the burst, one on each line")
	screenshotDir = flag.String("shots", "", "the folder for screenshots of the page")
)

// classifier imitates OpenAI's moderation endpoint, and flags input that contains the word "forbidden". It can delay
// its responses or fail.
type classifier struct {
	http.Server
	address  string
	requests atomic.Int64
	broken   atomic.Bool
	// hold delays responses while it is locked.
	hold sync.RWMutex
}

func newClassifier(t *testing.T, address string) *classifier {
	l, err := net.Listen("tcp", address)
	must(t, err)
	c := &classifier{address: address}
	c.Handler = c
	go c.Serve(l)
	t.Cleanup(func() { c.Close() })
	return c
}

func (c *classifier) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c.requests.Add(1)
	body, err := io.ReadAll(io.LimitReader(r.Body, 32<<20))
	c.hold.RLock()
	defer c.hold.RUnlock()
	if err != nil || c.broken.Load() {
		http.Error(w, "it is broken", http.StatusInternalServerError)
		return
	}
	flagged := bytes.Contains(body, []byte("forbidden"))
	fmt.Fprintf(w, `{"results": [{"flagged": %t, "categories": {"violence": %t}, "category_scores": {"violence": 0.5}}]}`, flagged, flagged)
}

// videoConfig returns the agents' video configuration. The models differ only in their names.
func videoConfig(classifier, alias string, models ...string) string {
	var b strings.Builder
	fmt.Fprintf(&b, `
webhooks {
  private_addresses = true
  plain_http        = true
}
videos {
  default = "ddim"
  aliases = { ddim = %q }
  classifier {
    url     = "http://%s/v1/moderations"
    timeout = "2s"
  }
  cors {
    origins = ["http://%s"]
  }
`, alias, classifier, listedOrigin)
	for _, model := range models {
		fmt.Fprintf(&b, `
  model %q {
    template    = "ddim"
    sizes       = ["160x90", "320x180"]
    seconds     = [2, 4]
    fps         = 10
    steps       = 12
    takes_image = true
    params      = { clips = 2, step_ms = 250 }
    checkpoint {}
    measured "160x90" {
      seconds = 2
      took    = { "1" = "3s", "2" = "2s" }
    }
    tier "production" {
      within = "10s"
      price  = "0.001"
    }
  }
`, model)
	}
	b.WriteString("}\n\ntenant \"small\" {\n  videos {\n    per_minute = 1\n  }\n}\n\ntenant \"narrow\" {\n  videos {\n    active = 4\n  }\n}\n")
	b.WriteString("\ntenant \"takes\" {\n  videos {\n    live = 2\n  }\n}\n")
	return b.String()
}

// user is a tenant that calls the API with its token.
type user struct {
	*testCluster
	tenant, token string
}

func (c *testCluster) user(tenant string) user {
	file := filepath.Join(c.dir, tenant+".token")
	c.run("gangd", "token", "create", "-tenant", tenant, "-out", file)
	token, err := os.ReadFile(file)
	must(c.t, err)
	return user{c, tenant, strings.TrimSpace(string(token))}
}

// call sends a request, and retries after connection errors and 5xx responses. Other failures are returned immediately.
func (u user) call(method, path, key string, body, into any) error {
	encoded, err := json.Marshal(body)
	must(u.t, err)
	for end := time.Now().Add(waitTimeout); ; time.Sleep(100 * time.Millisecond) {
		err := u.callOnce(method, path, key, encoded, into)
		if err == nil || !errors.Is(err, errRetry) || time.Now().After(end) {
			return err
		}
	}
}

var errRetry = errors.New("gangd is temporarily unavailable")

func (u user) callOnce(method, path, key string, body []byte, into any) error {
	r, err := http.NewRequest(method, u.gangdURL+path, bytes.NewReader(body))
	must(u.t, err)
	r.Header.Set("Content-Type", "application/json")
	if key != "" {
		r.Header.Set("Idempotency-Key", key)
	}
	client := http.Client{Transport: bearerTransport(u.token), Timeout: 30 * time.Second}
	response, err := client.Do(r)
	if err != nil {
		return fmt.Errorf("%w: %w", errRetry, err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	switch {
	case err != nil || response.StatusCode >= 500:
		return fmt.Errorf("%w: %s %w", errRetry, text, err)
	case response.StatusCode/100 != 2:
		return fmt.Errorf("%s %s: %s: %s", method, path, response.Status, text)
	}
	return json.Unmarshal(text, into)
}

func (u user) requestVideo(key, prompt string) (v client.Video) {
	u.t.Helper()
	must(u.t, u.call("POST", "/v1/videos", key, map[string]string{"prompt": prompt}, &v))
	return v
}

func (u user) video(id string) (v client.Video) {
	u.t.Helper()
	must(u.t, u.call("GET", "/v1/videos/"+string(id), "", nil, &v))
	return v
}

// awaitEnd waits until a video has ended.
func (u user) awaitEnd(id string, within time.Duration) (v client.Video) {
	u.t.Helper()
	u.eventually(within, fmt.Sprintf("%s ends", id), func() string {
		v = u.video(id)
		if v.Outcome == nil {
			return fmt.Sprintf("the video is %s, %s", v.Stage, v.Reason)
		}
		return ""
	})
	return v
}

// clientScript returns a command that runs one of e2e/client's programs.
func (c *testCluster) clientScript(env []string, args ...string) *exec.Cmd {
	here := filepath.Join(c.root, ".bin/client")
	if _, err := os.Stat(filepath.Join(here, "node")); err != nil {
		c.t.Fatalf("%v: run .tools/clients", err)
	}
	cmd := exec.Command(filepath.Join(here, "node"), args...)
	cmd.Dir = here
	cmd.Env = append(os.Environ(), env...)
	return cmd
}

func (c *testCluster) testNodeSDK(t *testing.T) {
	picture := filepath.Join(t.TempDir(), "picture.png")
	out, err := exec.Command("ffmpeg", "-v", "error", "-f", "lavfi", "-i", "testsrc=size=320x180", "-frames:v", "1", picture).CombinedOutput()
	if err != nil {
		t.Fatalf("make a picture: %v\n%s", err, out)
	}
	cmd := c.clientScript([]string{"OPENAI_BASE_URL=" + c.gangdURL + "/v1", "OPENAI_API_KEY=" + c.user("maker").token, "OTHER_API_KEY=" + c.user("small").token}, "videos.mjs", picture)
	out, err = cmd.CombinedOutput()
	t.Logf("%s", out)
	if err != nil {
		t.Fatal(err)
	}
}

// testVideoPage goes through the video page in a browser, as a user with a token.
func (c *testCluster) testVideoPage(t *testing.T) {
	if *screenshotDir != "" {
		must(t, os.MkdirAll(*screenshotDir, 0o755))
	}
	ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
	defer cancel()
	must(t, uitest.Tour(ctx, c.gangdURL, c.user("visitor").token, *screenshotDir))
}

// burstPrompts returns the prompts of a burst.
func burstPrompts(t testing.TB) []string {
	var lines []string
	if *promptsFile != "" {
		text, err := os.ReadFile(*promptsFile)
		must(t, err)
		lines = strings.Split(strings.TrimSpace(string(text)), "\n")
	}
	out := make([]string, *burstSize)
	for i := range out {
		out[i] = fmt.Sprintf("a %s %s, number %d", []string{"red", "green", "blue", "white"}[i%4], []string{"ball", "boat", "star"}[i%3], i)
		if len(lines) > 0 {
			out[i] = lines[i%len(lines)]
		}
	}
	return out
}

// requestedVideo is a video with the user who requested it.
type requestedVideo struct {
	user  user
	video client.Video
}

// testVideoBurst makes several tenants request many videos, at 15 per second, while a rank, gangd, the webhook
// receiver and moderation fail. Each video must succeed, and be stored, announced and charged exactly once.
func (c *testCluster) testVideoBurst(moderation *classifier) {
	const perSecond = 15
	users := []user{c.user("one"), c.user("two"), c.user("three")}
	webhooks := c.startReceiver(users)
	created := make([]requestedVideo, *burstSize)
	began := time.Now()
	var requests sync.WaitGroup
	var count atomic.Int64
	requests.Go(func() {
		tick := time.NewTicker(time.Second / perSecond)
		defer tick.Stop()
		for i, prompt := range burstPrompts(c.t) {
			u := users[i%len(users)]
			requests.Go(func() { created[i] = requestedVideo{u, u.requestVideo(fmt.Sprint("wish ", i), prompt)} })
			count.Add(1)
			<-tick.C
		}
		c.t.Logf("%d videos were requested within %s", *burstSize, time.Since(began).Round(time.Millisecond))
	})
	awaitRequests := func(n int) {
		c.eventually(waitTimeout, fmt.Sprintf("%d videos are requested", n), func() string {
			if count.Load() < int64(n) {
				return "not yet"
			}
			return ""
		})
	}
	awaitRequests(*burstSize / 6)
	moderation.broken.Store(true)
	awaitRequests(*burstSize / 3)
	c.killSomeRank()
	webhooks.stop()
	awaitRequests(*burstSize / 2)
	c.controlAgent("kill", "gangd-0")
	c.controlAgent("start", "gangd-0")
	moderation.broken.Store(false)
	awaitRequests(*burstSize * 2 / 3)
	webhooks.start()
	requests.Wait()
	for i, requested := range created {
		created[i].video = requested.user.awaitEnd(requested.video.ID, 10*time.Minute)
	}
	c.t.Logf("all ended within %s", time.Since(began).Round(time.Millisecond))
	c.requirePublishedOnce(created)
	webhooks.requireEventsOnce(created)
	c.requireCharges(users, created)
}

// killSomeRank waits for any rank to run, and kills it.
func (c *testCluster) killSomeRank() {
	c.eventually(waitTimeout, "a rank runs", func() string {
		ranks := c.allRanks() // an idle lane may close after the scan
		return missingUnless(len(ranks) > 0 && syscall.Kill(ranks[0].pid, syscall.SIGKILL) == nil, "no rank is running")
	})
}

// requirePublishedOnce requires that each video succeeded with exactly one file, which its manifest names and its link serves.
func (c *testCluster) requirePublishedOnce(created []requestedVideo) {
	c.t.Helper()
	store, err := blob.Open(c.t.Context(), "file://"+filepath.Join(filepath.Dir(c.dir), "blob"))
	must(c.t, err)
	defer store.Close()
	seen := make(map[string]bool)
	for _, requested := range created {
		v := requested.video
		if *v.Outcome != client.StageSucceeded || seen[v.ID] {
			c.t.Errorf("%s is %s (%+v), duplicate ID: %t; want a success with a unique ID", v.ID, *v.Outcome, v.Error, seen[v.ID])
			continue
		}
		seen[v.ID] = true
		var manifest video.Manifest
		must(c.t, store.ReadManifest(c.t.Context(), video.ManifestKey(video.ID(v.ID)), &manifest))
		results, err := store.Keys(c.t.Context(), "artifacts/"+v.Gang+"/")
		must(c.t, err)
		if files := slices.DeleteFunc(results, func(key string) bool { return !strings.HasSuffix(key, ".mp4") }); len(files) != 1 || files[0] != manifest.Files.Video.Key {
			c.t.Errorf("%s has the video files %v, want only the published %s", v.ID, files, manifest.Files.Video.Key)
		}
		response, err := http.Get(c.gangdURL + v.Links["video"])
		must(c.t, err)
		response.Body.Close()
		if response.StatusCode != http.StatusOK || response.ContentLength != manifest.Files.Video.Bytes {
			c.t.Errorf("%s: the link returns %s and %d bytes, want 200 and the manifest's size", v.ID, response.Status, response.ContentLength)
		}
	}
}

// requireCharges requires that each tenant is charged what its videos cost.
func (c *testCluster) requireCharges(users []user, created []requestedVideo) {
	c.t.Helper()
	cost := make(map[string]video.Money)
	count := make(map[string]int)
	for _, requested := range created {
		amount, err := video.ParseMoney(requested.video.Cost.Amount)
		must(c.t, err)
		cost[requested.user.tenant] += amount
		count[requested.user.tenant]++
	}
	for _, u := range users {
		var usage client.Usage
		must(c.t, u.call("GET", "/v1/usage", "", nil, &usage))
		var sum video.Money
		videos := 0
		for _, day := range usage.Days { // the test may span midnight
			amount, err := video.ParseMoney(day.Cost.Amount)
			must(c.t, err)
			sum += amount
			videos += day.Videos
		}
		c.t.Logf("%s pays %s for %d videos, which took %.1f GPU-seconds", u.tenant, sum, videos, usage.GPUSeconds)
		if sum != cost[u.tenant] || videos != count[u.tenant] || sum == 0 {
			c.t.Errorf("%s is charged %s for %d videos, want %d videos and %s", u.tenant, sum, videos, count[u.tenant], cost[u.tenant])
		}
	}
}

// receiver receives the webhooks of some tenants, in a process that can be killed.
type receiver struct {
	*testCluster
	args    []string
	log     string
	process *exec.Cmd
}

func (c *testCluster) startReceiver(users []user) *receiver {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(c.t, err)
	port := l.Addr().(*net.TCPAddr).Port
	must(c.t, l.Close())
	r := &receiver{testCluster: c, log: filepath.Join(c.dir, "webhooks.jsonl")}
	r.args = []string{"receiver.mjs", fmt.Sprint(port), r.log}
	for _, u := range users {
		var created client.Webhook
		must(c.t, u.call("POST", "/v1/webhooks", "", map[string]any{"url": fmt.Sprintf("http://127.0.0.1:%d/%s", port, u.tenant), "events": video.Events}, &created))
		r.args = append(r.args, u.tenant+"="+created.Secret)
	}
	c.t.Cleanup(r.stop)
	r.start()
	return r
}

func (r *receiver) start() {
	r.process = r.clientScript(nil, r.args...)
	must(r.t, r.process.Start())
}

func (r *receiver) stop() {
	if r.process != nil {
		_ = r.process.Process.Signal(syscall.SIGKILL)
		_ = r.process.Wait()
		r.process = nil
	}
}

// deliveries returns the event types received for each video, without repeated deliveries, and the errors of rejected
// deliveries.
func (r *receiver) deliveries() (events map[string][]string, refused []string) {
	text, err := os.ReadFile(r.log)
	if err != nil {
		return nil, nil // no delivery has been logged yet
	}
	events = make(map[string][]string)
	seen := make(map[string]bool)
	for line := range strings.Lines(string(text)) {
		var e struct {
			Delivery, Type, Error string
			Video                 string
		}
		must(r.t, json.Unmarshal([]byte(line), &e))
		switch {
		case e.Error != "":
			refused = append(refused, e.Error)
		case !seen[e.Delivery]:
			seen[e.Delivery] = true
			events[e.Video] = append(events[e.Video], e.Type)
		}
	}
	return events, refused
}

func (r *receiver) requireEventsOnce(created []requestedVideo) {
	r.t.Helper()
	want := []string{video.EventInProgress, video.EventCompleted}
	r.eventually(5*time.Minute, "the receiver has each video's events", func() string {
		events, refused := r.deliveries()
		if len(refused) > 0 {
			r.t.Fatalf("signatures are refused: %v", refused)
		}
		for _, requested := range created {
			if got := events[requested.video.ID]; !slices.Equal(got, want) {
				return fmt.Sprintf("video %s has the events %v", requested.video.ID, got)
			}
		}
		if len(events) != len(created) {
			r.t.Fatalf("the receiver has events of %d videos, want %d", len(events), len(created))
		}
		return ""
	})
}

// testModelChange restarts gangd while videos are in every stage, and points the alias to a new model version. Videos
// that were already accepted must keep the old version.
func (c *testCluster) testModelChange(moderation *classifier) {
	u := c.user("narrow")
	oldVideos := map[string]bool{u.requestVideo("", "a star").ID: true}
	c.eventually(waitTimeout, "one video has succeeded", func() string { return c.missingStage(u, oldVideos, client.StageSucceeded) })
	for i := range 3 {
		oldVideos[u.requestVideo("", fmt.Sprintf("a ball, number %d", i)).ID] = true
	}
	c.eventually(waitTimeout, "another video runs", func() string { return c.missingStage(u, oldVideos, client.StageRunning) })
	moderation.hold.Lock()
	releaseModeration := sync.OnceFunc(moderation.hold.Unlock)
	defer releaseModeration()
	for i := range 8 { // the tenant may have four active videos
		oldVideos[u.requestVideo("", fmt.Sprintf("a boat, number %d", i)).ID] = true
	}
	c.eventually(waitTimeout, "some videos are in moderation, and some are queued", func() string {
		return c.missingStage(u, oldVideos, client.StageModerating, client.StageQueued)
	})
	c.controlAgent("stop", "gangd-0")
	c.setVideoConfig(videoConfig(moderation.address, "ddim-2", "ddim-1", "ddim-2"))
	c.controlAgent("start", "gangd-0")
	releaseModeration()
	if v := u.awaitEnd(u.requestVideo("", "a star").ID, waitTimeout); *v.Outcome != client.StageSucceeded || v.ModelVersion != "ddim-2" {
		c.t.Errorf("after the change, a new video is %s with version %s, want a success with ddim-2", *v.Outcome, v.ModelVersion)
	}
	for _, id := range slices.Sorted(maps.Keys(oldVideos)) {
		if v := u.awaitEnd(id, 2*time.Minute); *v.Outcome != client.StageSucceeded || v.ModelVersion != "ddim-1" {
			c.t.Errorf("%s is %s with version %s, want a success with ddim-1: %+v", id, *v.Outcome, v.ModelVersion, v.Error)
		}
	}
}

// missingStage returns "" if each wanted stage has one of the videos in it, and otherwise describes their stages.
func (c *testCluster) missingStage(u user, videoIDs map[string]bool, want ...client.VideoStage) string {
	found := make(map[client.VideoStage]int)
	for id := range videoIDs {
		found[u.video(id).Stage]++
	}
	for _, s := range want {
		if found[s] == 0 {
			return fmt.Sprintf("the videos' stages are %v", found)
		}
	}
	return ""
}

// setVideoConfig replaces the video settings in the agent's configuration.
func (c *testCluster) setVideoConfig(videos string) {
	file := filepath.Join(c.dir, "gangd-0", "agent.hcl")
	text, err := os.ReadFile(file)
	must(c.t, err)
	text = append(text[:bytes.Index(text, []byte("\nwebhooks {"))], videos...)
	must(c.t, os.WriteFile(file, text, 0o644))
}
