package videos

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/time/rate"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/safetext"
)

const (
	// latency is the time that the fake API takes for any request, and renderTime the time for a video.
	latency    = 20 * time.Millisecond
	renderTime = 3 * time.Second
)

// fakeAPI is a video API as docs/reference/api.md describes it. It renders in order on a number of lanes, in the
// virtual time of package synctest. It refuses the prompt "refused" and the size "1x1".
type fakeAPI struct {
	t *testing.T
	// The fields up to mu may be changed between commands.
	version     string
	account     string
	perMinute   *rate.Limiter
	sendsLimits bool
	live        int
	budget      int
	deadline    time.Duration
	// failing is a prompt whose videos fail.
	failing string
	// intercept, if it is set, replaces the connection to the API.
	intercept func(*http.Request) (*http.Response, error)
	isLive    bool
	stdin     string

	mu sync.Mutex
	// freeAt is when each lane has rendered the videos that it was given.
	freeAt            []time.Time
	videos            []*fakeVideo
	requests, refused int
}

type fakeVideo struct {
	client.Video
	key, body        string
	start, end       time.Time
	deleted, expired bool
}

// withAPI runs a test in virtual time, in a new working directory.
func withAPI(t *testing.T, lanes int, test func(*testing.T, *fakeAPI)) {
	t.Chdir(t.TempDir())
	synctest.Test(t, func(t *testing.T) {
		test(t, &fakeAPI{t: t, version: "clip@v1", freeAt: make([]time.Time, lanes)})
		time.Sleep(time.Minute) // lets the streams and timers end
	})
}

// outcome is the result of a command.
type outcome struct {
	code        int
	out, errOut string
}

// run runs gangd video. It is interrupted after the time limit.
func (api *fakeAPI) run(limit time.Duration, args ...string) outcome {
	ctx, cancel := context.WithTimeout(api.t.Context(), limit)
	defer cancel()
	var out, errOut bytes.Buffer
	term := &terminal.Terminal{
		In: strings.NewReader(api.stdin), Out: safetext.NewWriter(&out), Err: safetext.NewWriter(&errOut), Live: api.isLive,
		Width: func() int { return 80 }, Now: time.Now, Getenv: func(string) string { return "" }, RedrawInterval: time.Second,
	}
	c, err := client.New(client.Config{HTTPClient: &http.Client{Transport: api}})
	must(api.t, err)
	code := cmdline.NewAdapter(ctx, term, connected{new(Command), c}).Run(args)
	return outcome{code, out.String(), errOut.String()}
}

// expect runs gangd video to its end, and checks the exit code.
func (api *fakeAPI) expect(code int, args ...string) outcome {
	api.t.Helper()
	got := api.run(24*time.Hour, args...)
	if got.code != code {
		api.t.Fatalf("gangd video %q exited with %d, want %d:\n%s%s", args, got.code, code, got.out, got.errOut)
	}
	return got
}

// connected is a Command with its client.
type connected struct {
	*Command
	client *client.Client
}

func (c connected) Run(ctx context.Context, t *terminal.Terminal, args []string) int {
	return c.Command.Run(ctx, t, c.client, args)
}

// charged returns the sorted prompts of the videos that have been or will be charged.
func (api *fakeAPI) charged() (prompts []string) {
	for _, v := range api.videos {
		if v.Error == nil {
			prompts = append(prompts, v.Prompt)
		}
	}
	slices.Sort(prompts)
	return prompts
}

// RoundTrip implements http.RoundTripper.
func (api *fakeAPI) RoundTrip(r *http.Request) (*http.Response, error) {
	if api.intercept != nil {
		return api.intercept(r)
	}
	return api.respond(r)
}

func (api *fakeAPI) respond(r *http.Request) (*http.Response, error) {
	time.Sleep(latency)
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	api.mu.Lock()
	defer api.mu.Unlock()
	api.requests++
	w := httptest.NewRecorder()
	id, action, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/v1/videos/"), "/")
	i := slices.IndexFunc(api.videos, func(v *fakeVideo) bool { return v.ID == id && !v.deleted })
	switch {
	case r.URL.Path == "/v1/usage":
		fmt.Fprintf(w, `{"account": %q}`, api.account)
	case r.URL.Path == "/v1/videos" || id == "estimate":
		api.create(w, r, id == "estimate")
	case i < 0:
		refuse(w, http.StatusNotFound, client.CodeNotFound, "id")
	case action == "events":
		resp := w.Result()
		resp.Body = api.stream(r.Context(), api.videos[i])
		return resp, nil
	default:
		api.videos[i].serve(w, action)
	}
	return w.Result(), nil
}

func refuse(w http.ResponseWriter, status int, code, param string) {
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(client.ErrorBody{Error: client.ErrorDetail{Code: code, Param: &param, Message: code + " " + param}})
}

func (api *fakeAPI) create(w http.ResponseWriter, r *http.Request, estimate bool) {
	body, _ := io.ReadAll(r.Body)
	var request struct{ Prompt, Size, Typo string }
	_ = json.Unmarshal(body, &request)
	var ignored []string
	if request.Typo != "" {
		ignored = []string{"typo"}
	}
	key := r.Header.Get("Idempotency-Key")
	i := slices.IndexFunc(api.videos, func(v *fakeVideo) bool { return v.key == key })
	switch {
	case request.Size == "1x1":
		refuse(w, http.StatusBadRequest, client.CodeInvalidValue, "size")
	case request.Prompt == "refused":
		refuse(w, http.StatusBadRequest, client.CodeInvalidValue, "prompt")
	case estimate:
		_ = json.NewEncoder(w).Encode(client.Estimate{Model: "clip", Size: "640x360", Seconds: "2", Cost: client.Amount{Amount: "0.006", Currency: "USD"}, IgnoredFields: ignored})
	case i >= 0 && (api.videos[i].deleted || api.videos[i].body != string(body)):
		refuse(w, http.StatusUnprocessableEntity, client.CodeIdempotencyKeyReused, "Idempotency-Key")
	case i >= 0:
		api.videos[i].serve(w, "")
	case api.admit(w):
		v := &fakeVideo{key: key, body: string(body), Video: client.Video{Prompt: request.Prompt, IgnoredFields: ignored}}
		api.accept(v)
		v.serve(w, "")
	default:
		api.refused++
	}
}

func (api *fakeAPI) countUnfinished() (n int) {
	for _, v := range api.videos {
		if !v.view().Status.Terminal() {
			n++
		}
	}
	return n
}

// admit applies the tenant's limits, and responds if one is reached.
func (api *fakeAPI) admit(w http.ResponseWriter) bool {
	switch {
	case api.live > 0 && api.countUnfinished() >= api.live:
		w.Header().Set("Retry-After", "5")
		refuse(w, http.StatusTooManyRequests, client.CodeRateLimitExceeded, "live")
		return false
	case api.budget > 0 && len(api.charged()) >= api.budget:
		refuse(w, http.StatusTooManyRequests, client.CodeInsufficientQuota, "")
		return false
	case api.perMinute != nil && !api.perMinute.Allow():
		w.Header().Set("Retry-After", fmt.Sprint(60/api.perMinute.Burst()))
		refuse(w, http.StatusTooManyRequests, client.CodeRateLimitExceeded, "")
		return false
	case api.sendsLimits:
		w.Header().Set("X-Ratelimit-Limit-Requests", fmt.Sprint(api.perMinute.Burst()))
		w.Header().Set("X-Ratelimit-Remaining-Requests", fmt.Sprint(int(api.perMinute.Tokens())))
	}
	return true
}

func (api *fakeAPI) accept(v *fakeVideo) {
	now := time.Now()
	lane := slices.Index(api.freeAt, slices.MinFunc(api.freeAt, time.Time.Compare))
	v.start = slices.MaxFunc([]time.Time{now, api.freeAt[lane]}, time.Time.Compare)
	v.end = v.start.Add(renderTime)
	api.freeAt[lane] = v.end
	v.ID = fmt.Sprint("video_", len(api.videos))
	v.Version = api.version
	v.SeedString = "7"
	v.CreatedAt = now.Unix()
	v.ExpectedStart = v.start.Unix()
	v.ExpectedReady = v.end.Unix()
	v.QueuePosition = max(0, api.countUnfinished()-len(api.freeAt)+1)
	v.URLs = map[string]string{"video": "https://gangd.example/content?signature=secret"}
	if api.deadline > 0 {
		v.DeadlineAt = now.Add(api.deadline).Unix()
	}
	switch {
	case v.Prompt == api.failing:
		v.Error = &client.VideoError{Code: "generation_failed", Message: "the model failed to generate the video"}
	case api.deadline > 0 && v.end.Sub(now) > api.deadline:
		v.Error = &client.VideoError{Code: "expired", Message: "the video did not finish within its deadline"}
	case strings.HasPrefix(v.Prompt, "night"):
		v.Warnings = []client.VideoWarning{{Code: "mostly_black", Message: "The video is mostly black."}}
	}
	api.videos = append(api.videos, v)
}

// view returns the video as the API shows it now.
func (v *fakeVideo) view() client.Video {
	view := v.Video
	switch {
	case time.Now().Before(v.end):
		view.Status = client.VideoQueued
		view.Reason = "waiting for GPUs"
		view.Error = nil
	case v.Error != nil:
		view.Status = client.VideoFailed
	default:
		view.Status = client.VideoCompleted
		view.Progress = 100
	}
	return view
}

func (v *fakeVideo) content() string { return v.ID + ": " + v.Prompt }

func (v *fakeVideo) serve(w http.ResponseWriter, action string) {
	switch {
	case action == "content" && v.expired:
		refuse(w, http.StatusNotFound, client.CodeExpired, "id")
	case action == "content":
		w.Header().Set("ETag", fmt.Sprintf(`"%x"`, sha256.Sum256([]byte(v.content()))))
		fmt.Fprint(w, v.content())
	case action == "cancel" && v.view().Status.Terminal():
		refuse(w, http.StatusConflict, client.CodeEnded, "id")
	case action == "cancel":
		v.end = time.Now()
		v.Error = &client.VideoError{Code: "cancelled", Message: "the video was cancelled"}
		fallthrough
	default:
		_ = json.NewEncoder(w).Encode(v.view())
	}
}

// stream returns a video's events: its status at least every 15 s, and then its end.
func (api *fakeAPI) stream(ctx context.Context, v *fakeVideo) io.ReadCloser {
	return &eventReader{ctx: ctx, next: func() (event string, pause time.Duration) {
		api.mu.Lock()
		defer api.mu.Unlock()
		data, _ := json.Marshal(v.view())
		name := client.EventStatus
		if v.view().Status.Terminal() {
			name = client.EventDone
		}
		return fmt.Sprintf("event: %s\ndata: %s\n\n", name, data), min(time.Until(v.end), 15*time.Second)
	}}
}

// eventReader produces events on demand, until its context ends.
type eventReader struct {
	ctx     context.Context
	next    func() (event string, pause time.Duration)
	pause   time.Duration
	pending []byte
}

func (e *eventReader) Read(p []byte) (int, error) {
	if len(e.pending) == 0 {
		select {
		case <-time.After(e.pause):
		case <-e.ctx.Done():
			return 0, e.ctx.Err()
		}
		event, pause := e.next()
		e.pending = []byte(event)
		e.pause = pause
	}
	n := copy(p, e.pending)
	e.pending = e.pending[n:]
	return n, nil
}

func (e *eventReader) Close() error { return nil }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// writePrompts writes prompts.txt, and returns the arguments that render it to the directory out.
func writePrompts(t *testing.T, prompts ...string) []string {
	must(t, os.WriteFile("prompts.txt", []byte(strings.Join(prompts, "\n")), 0o644))
	return []string{"-f", "prompts.txt", "-o", "out"}
}

func numberedPrompts(n int) (prompts []string) {
	for i := range n {
		prompts = append(prompts, fmt.Sprintf("boat %04d", i))
	}
	return prompts
}

// filesIn returns the content of a directory's files by name, except for journals.
func filesIn(t *testing.T, dir string) map[string]string {
	entries, err := os.ReadDir(dir)
	must(t, err)
	files := make(map[string]string)
	for _, entry := range entries {
		if !strings.HasSuffix(entry.Name(), journalSuffix) {
			content, err := os.ReadFile(dir + "/" + entry.Name())
			must(t, err)
			files[entry.Name()] = string(content)
		}
	}
	return files
}

// requireDelivered checks that exactly these prompts were charged, and that out has each of those videos once.
func (api *fakeAPI) requireDelivered(prompts ...string) {
	api.t.Helper()
	if want := slices.Sorted(slices.Values(prompts)); !slices.Equal(api.charged(), want) {
		api.t.Fatalf("charged for %q, want %q", api.charged(), want)
	}
	var got, want []string
	for _, content := range filesIn(api.t, "out") {
		got = append(got, content)
	}
	for _, v := range api.videos {
		if v.Error == nil {
			want = append(want, v.content())
		}
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		api.t.Fatalf("the files hold %q, want %q", got, want)
	}
}

func requireText(t *testing.T, got string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(got, part) {
			t.Errorf("the output lacks %q:\n%s", part, got)
		}
	}
}
