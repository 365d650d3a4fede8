package service

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/store/archive"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/video"
	"github.com/gangd/gangd/internal/video/media"
	"github.com/gangd/gangd/internal/video/moderation"
	"github.com/gangd/gangd/internal/video/validation"
)

// harness runs the service as a cluster's leader, and fakes its dependencies, whose calls can be made to fail or
// hang. Only the blob store is real. A fake gang runs for a second, and outputs a file that contains its prompt.
type harness struct {
	inspectErr   error
	webhooksOnly bool
	// indexedArchive, if set, replaces the fake archive.
	indexedArchive *archive.Videos

	t     *testing.T
	blobs *blob.Store
	log   bytes.Buffer

	mu            sync.Mutex
	machineConfig video.Config
	service       *Service // on the current leader
	term          *fakeTerm
	terms         uint64
	// classifierDownSince is the start of the classifier's outage.
	classifierDownSince atomic.Pointer[time.Time]

	kv             map[string][]byte
	commits        int
	commitGate     chan struct{} // if set, commits block until it is closed
	failKey        string        // the next commit that writes this key fails
	loseAtCommit   int           // the commit at which leadership is lost; see loseAfterWrite
	loseAfterWrite bool

	calls         []string
	hangs         map[string]bool // calls that never return
	fails         map[string]int  // how many more times each call fails
	gangs         map[gang.ID]*ganginfo.Status
	archivedGangs map[gang.ID]bool // gangs that have moved from Consul to the archive
	archive       map[video.ID]video.Record
	expireBatches int      // Expire calls needed to remove all expired videos
	delivered     []string // webhook events, in order of delivery

	subscribers    []string
	endings        []ganginfo.Ending // not yet announced
	endingsChanged chan struct{}

	gangForecast ganginfo.Forecast // returned for every gang
	specForecast ganginfo.SpecForecast
	maxGPUs      int // per gang, if set

	nodes            []validation.Node
	faults, warnings []media.Defect
	outputWarning    string
	notices          []gang.Notice
}

func newHarness(t *testing.T) *harness {
	blobs, err := blob.Open(t.Context(), "file://"+t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { blobs.Close() })
	return &harness{
		t: t, blobs: blobs, kv: make(map[string][]byte), hangs: make(map[string]bool), fails: make(map[string]int),
		gangs: make(map[gang.ID]*ganginfo.Status), archivedGangs: make(map[gang.ID]bool), archive: make(map[video.ID]video.Record),
		endingsChanged: make(chan struct{}, 1),
		machineConfig: video.Config{
			MaxLive: 10_000, MaxEnded: 1000, ModerationWait: time.Hour,
			NextSend: func(_ int, _, now time.Time, _ time.Duration, _ float64) (time.Time, bool) {
				return now.Add(time.Minute), true
			},
		},
	}
}

var testCatalog = video.Catalog{Default: "m", Models: []video.Model{{
	Name: "m", Template: "t", Sizes: []video.Size{{Width: 160, Height: 90}}, Seconds: []int{2}, FramesPerSecond: 10, Steps: 2, MaxPromptBytes: 1000, TakesImage: true,
	Measured: video.RunTimeTable{{Size: video.Size{Width: 160, Height: 90}, Seconds: 2, Took: map[int]time.Duration{1: time.Second}}},
	Tiers:    []video.Tier{{Name: "production", Within: 10 * time.Second}, {Name: "interactive", Within: 10 * time.Second}},
}}}

// runService calls f in virtual time, while agents take turns as the leader.
func runService(t *testing.T, f func(ctx context.Context, h *harness)) { runServiceWith(t, nil, f) }

func runServiceWith(t *testing.T, change func(h *harness), f func(ctx context.Context, h *harness)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		h := newHarness(t)
		if change != nil {
			change(h)
		}
		done := make(chan struct{})
		go func() {
			defer close(done)
			for s, term := h.elect(); ctx.Err() == nil; s, term = h.elect() {
				s.Lead(ctx, term)
			}
		}()
		synctest.Wait()
		f(ctx, h)
		cancel()
		<-done
	})
}

// elect starts a term with a new service, which knows only the committed records.
func (h *harness) elect() (*Service, *fakeTerm) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.terms++
	h.term = &fakeTerm{h, gang.Fence{Epoch: 1, Index: h.terms}, make(chan struct{})}
	cfg := Config{
		Settings: Settings{h.machineConfig, testCatalog, h, ValidationSettings{Tiers: map[string]int{"interactive": 1}, Limit: 100}},
		Records:  h, Endings: h, Gangs: h, Nodes: h, Inspect: h.inspect, Sender: h, Archive: h, Blobs: h.blobs,
		Log: hclog.New(&hclog.LoggerOptions{Level: hclog.Warn, Output: h}),
	}
	if h.webhooksOnly {
		cfg = Config{WebhooksOnly: true, Settings: Settings{Machine: h.machineConfig}, Records: h, Endings: h, Sender: h, Log: cfg.Log}
	}
	if h.indexedArchive != nil {
		cfg.Archive = h.indexedArchive
		cfg.Index = h.indexedArchive
	}
	h.service = New(cfg)
	return h.service, h.term
}

// Write appends to the captured log.
func (h *harness) Write(line []byte) (int, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.log.Write(line)
}

func (h *harness) logged(text string) (ok bool) {
	h.locked(func() { ok = strings.Contains(h.log.String(), text) })
	return ok
}

func (h *harness) leader() *Service {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.service
}

func (h *harness) locked(f func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f()
}

// recordCall records a call to a fake, and hangs or fails if the test has configured that.
func (h *harness) recordCall(ctx context.Context, what string) error {
	h.mu.Lock()
	h.calls = append(h.calls, what)
	hangs := h.hangs[what]
	fails := h.fails[what] > 0
	h.fails[what]--
	h.mu.Unlock()
	switch {
	case hangs:
		<-ctx.Done()
		return ctx.Err()
	case fails:
		return errors.New("injected failure")
	}
	return nil
}

func (h *harness) callCount(what string) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	n := 0
	for _, c := range h.calls {
		if c == what {
			n++
		}
	}
	return n
}

func (h *harness) hasRecord(key string) (ok bool) {
	h.locked(func() { ok = h.kv[key] != nil })
	return ok
}

func (h *harness) isArchived(id video.ID) (ok bool) {
	h.locked(func() { _, ok = h.archive[id] })
	return ok
}

// termCount returns the number of terms so far.
func (h *harness) termCount() (terms uint64) {
	h.locked(func() { terms = h.terms })
	return terms
}

func (h *harness) Load(ctx context.Context, prefix string) ([]KV, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	var out []KV
	for key, value := range h.kv {
		if strings.HasPrefix(key, prefix) {
			out = append(out, KV{key, value})
		}
	}
	return out, ctx.Err()
}

type fakeTerm struct {
	*harness
	fence gang.Fence
	lost  chan struct{}
}

func (t *fakeTerm) Fence() gang.Fence     { return t.fence }
func (t *fakeTerm) SealKey() gang.SealKey { return "secret" }
func (t *fakeTerm) Lost() <-chan struct{} { return t.lost }

var errDeposed = errors.New("deposed")

func (t *fakeTerm) Commit(ctx context.Context, batches []gang.Batch) (int, error) {
	t.mu.Lock()
	hold := t.commitGate
	t.mu.Unlock()
	if hold != nil {
		select {
		case <-hold:
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.commits++
	losesLeadership := t.commits == t.loseAtCommit
	fails := slices.ContainsFunc(slices.Concat(batches...), func(c gang.Change) bool { return c.Key == t.failKey })
	switch {
	case t.term != t || isClosed(t.lost):
		return 0, errDeposed
	case fails:
		t.failKey = ""
		return 0, errors.New("injected commit failure")
	case losesLeadership && !t.loseAfterWrite:
		close(t.lost)
		return 0, errDeposed
	}
	for _, batch := range batches {
		for _, c := range batch {
			if _, ok := t.kv[c.Key]; ok && c.Create {
				return 0, fmt.Errorf("cannot create %s: it exists", c.Key)
			}
		}
		for _, c := range batch {
			t.kv[c.Key] = c.Value
			if c.Value == nil {
				delete(t.kv, c.Key)
			}
		}
	}
	if losesLeadership {
		close(t.lost)
		return 0, errDeposed
	}
	return len(batches), nil
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func (h *harness) Submit(ctx context.Context, specs []gang.Spec) ([]ganginfo.Status, error) {
	spec := specs[0]
	var params struct{ Prompt string }
	if err := errors.Join(json.Unmarshal(spec.Params, &params), h.recordCall(ctx, "submit "+params.Prompt)); err != nil {
		return nil, err
	}
	id := video.ID(spec.Video).GangID()
	g := &ganginfo.Status{Record: gang.Record{ID: id, State: gang.Running, Accepted: time.Now().UnixMilli(), Attempt: 1, Members: gang.Placement{{Node: "origin"}}}, Spec: &spec}
	h.locked(func() {
		if h.gangs[id] != nil {
			h.t.Errorf("gang %s is submitted twice", id)
		}
		h.gangs[id] = g
	})
	time.AfterFunc(time.Second, func() { h.finishGang(id, params.Prompt) })
	return []ganginfo.Status{*g}, nil
}

// finishGang makes a gang succeed with an output file, unless the gang is configured to hang.
func (h *harness) finishGang(id gang.ID, prompt string) {
	result, err := h.blobs.PutContent(context.Background(), gang.ResultPrefix(id), strings.NewReader(prompt), ".mp4", "video/mp4")
	h.locked(func() {
		if g := h.gangs[id]; err == nil && g.State == gang.Running && !h.hangs["run "+prompt] {
			g.State = gang.Succeeded
			g.Artifact = &result
			g.GPUMillis = 1000
			g.OutputWarning = h.outputWarning
			g.Notices = h.notices
		}
	})
	h.leader().GangChanged(id)
}

func (h *harness) Cancel(ctx context.Context, id gang.ID) (ganginfo.Status, error) {
	if err := h.recordCall(ctx, "cancel"); err != nil {
		return ganginfo.Status{}, err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	g := h.gangs[id]
	if g == nil {
		return ganginfo.Status{}, gang.ErrNotFound
	}
	g.State = gang.Cancelled
	return *g, nil
}

func (h *harness) Gang(ctx context.Context, id gang.ID) (ganginfo.Status, error) {
	if err := h.recordCall(ctx, "look for "+string(id)); err != nil {
		return ganginfo.Status{}, err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if g := h.gangs[id]; g != nil {
		return *g, nil
	}
	return ganginfo.Status{}, gang.ErrNotFound
}

func (h *harness) OverBudget(context.Context, string) (string, error) { return "", nil }

func (h *harness) Statuses(ctx context.Context, ids []gang.ID) (out []ganginfo.Status, err error) {
	err = h.recordCall(ctx, "statuses")
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, id := range ids {
		if g := h.gangs[id]; g != nil && !h.archivedGangs[id] {
			out = append(out, *g)
		}
	}
	return out, err
}

func (h *harness) ForecastGangs(ctx context.Context, in ganginfo.ForecastQuery) (ganginfo.ForecastResult, error) {
	if err := h.recordCall(ctx, "forecasts"); err != nil {
		return ganginfo.ForecastResult{}, err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	out := ganginfo.ForecastResult{Gangs: make(map[gang.ID]ganginfo.Forecast), Specs: slices.Repeat([]ganginfo.SpecForecast{h.specForecast}, len(in.Specs))}
	for _, id := range in.Gangs {
		if h.gangs[id] != nil {
			out.Gangs[id] = h.gangForecast
		}
	}
	return out, nil
}

func (h *harness) RefusedSizes(ctx context.Context, specs []gang.Spec) (refusals []gang.SizeRefusal, err error) {
	if err := h.recordCall(ctx, "sizes"); err != nil {
		return nil, err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, spec := range specs {
		if h.maxGPUs > 0 && spec.GPUs > h.maxGPUs {
			refusals = append(refusals, gang.SizeRefusal{GPUs: spec.GPUs, Reason: &gang.RefusedError{Reason: "the cluster is too small"}})
		}
	}
	return refusals, nil
}

func (h *harness) Redact(ctx context.Context, id gang.ID) error {
	err := h.recordCall(ctx, "redact")
	h.locked(func() {
		if g := h.gangs[id]; g != nil && err == nil {
			g.Spec = g.Spec.WithoutParams()
		}
	})
	return err
}

func (h *harness) NormalizeImage(_ context.Context, content []byte, _ video.Size) ([]byte, string, error) {
	return content, "image/png", nil
}

func (h *harness) PromptText(_, prompt, _ string) string { return prompt }

func (h *harness) Prompt(ctx context.Context, _, text string, _ []byte) (video.Verdict, error) {
	return video.Verdict{Flagged: strings.Contains(text, "forbidden")}, h.recordCall(ctx, "moderate "+text)
}

func (h *harness) Frames(ctx context.Context, tenant string, _ *moderation.Frames) (video.Verdict, error) {
	err := h.recordCall(ctx, "moderate frames of "+tenant)
	if err != nil {
		err = fmt.Errorf("%w: %w", video.ErrNotModerated, err)
	}
	return video.Verdict{}, err
}

func (h *harness) inspect(ctx context.Context, file *os.File, _ media.Options) (media.Report, error) {
	text, err := io.ReadAll(file)
	report := media.Report{Codec: "mpeg4", Faults: h.faults, Warnings: h.warnings, Thumbnail: []byte("small"), Spritesheet: []byte("many")}
	return report, errors.Join(err, h.inspectErr, h.recordCall(ctx, "examine "+string(text)))
}

func (h *harness) Send(ctx context.Context, s video.Send) video.SendResult {
	if err := h.recordCall(ctx, "send to "+s.URL); err != nil {
		return video.SendResult{Err: "no answer"}
	}
	h.locked(func() {
		h.delivered = append(h.delivered, s.Delivery.Type+" "+string(s.Delivery.Video)+string(s.Delivery.Gang))
	})
	return video.SendResult{Delivered: true, Status: 200}
}

func (h *harness) Keep(ctx context.Context, r video.Record) error {
	err := h.recordCall(ctx, "keep")
	h.locked(func() { h.archive[r.ID] = r })
	return err
}

func (h *harness) Find(ctx context.Context, id video.ID) (video.Record, error) {
	if err := h.recordCall(ctx, "find"); err != nil {
		return video.Record{}, err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if r, ok := h.archive[id]; ok {
		return r, nil
	}
	return video.Record{}, video.ErrNotFound
}

func (h *harness) Remove(ctx context.Context, r *video.Record) error {
	err := h.recordCall(ctx, "remove")
	h.locked(func() { delete(h.archive, r.ID) })
	return err
}

func (h *harness) Expire(ctx context.Context, _ time.Time) (more bool, err error) {
	err = h.recordCall(ctx, "expire")
	h.locked(func() {
		h.expireBatches--
		more = h.expireBatches > 0
	})
	return more, err
}

// until waits up to a minute of virtual time for a condition.
func (h *harness) until(what string, cond func() bool) {
	h.t.Helper()
	for range 600 {
		synctest.Wait()
		if cond() {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	h.locked(func() { h.t.Fatalf("timed out after a minute waiting until %s\n%s", what, h.log.String()) })
}

// untilLocked is like until, but evaluates the condition with the fakes' mutex held.
func (h *harness) untilLocked(what string, cond func() bool) {
	h.t.Helper()
	h.until(what, func() (yes bool) {
		h.locked(func() { yes = cond() })
		return yes
	})
}

// submission returns a request for a video, with the prompt as its idempotency key.
func submission(prompt string) video.Submission {
	return video.Submission{Tenant: "a", Key: prompt, Request: video.Request{Prompt: prompt, Webhook: "https://a.example"}}
}

// create creates a video. It retries while there is no leader, or the outcome is unknown.
func (h *harness) create(ctx context.Context, sub video.Submission) (v video.View) {
	h.t.Helper()
	h.until("a video is accepted", func() bool {
		var err error
		v, _, err = h.leader().Create(ctx, sub)
		if err != nil && !errors.Is(err, gang.ErrNotLeading) && !errors.Is(err, gang.ErrOutcomeUnknown) {
			h.t.Fatal(err)
		}
		return err == nil
	})
	return v
}

func (h *harness) awaitState(ctx context.Context, id video.ID, want video.State) (v video.View) {
	h.t.Helper()
	h.until(fmt.Sprintf("%s is %s", id, want), func() bool {
		v, _ = h.leader().Video(ctx, id) // there may be no leader
		return v.State == want
	})
	return v
}

// storedKeys returns the blob store keys of a video's inputs and outputs.
func (h *harness) storedKeys(id video.ID) []string {
	h.t.Helper()
	outputs, err := h.blobs.Keys(h.t.Context(), gang.ResultPrefix(id.GangID()))
	inputs, inputsErr := h.blobs.Keys(h.t.Context(), video.InputPrefix(id))
	err = errors.Join(err, inputsErr)
	if err != nil {
		h.t.Fatal(err)
	}
	return slices.Concat(inputs, outputs)
}
