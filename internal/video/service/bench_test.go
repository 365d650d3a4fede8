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
	"github.com/gangd/gangd/internal/store/archive"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/video"
	"github.com/gangd/gangd/internal/video/media"
	"github.com/gangd/gangd/internal/video/moderation"
	"github.com/gangd/gangd/internal/video/validation"
)

// harness runs the service as a cluster's leader, and fakes its dependencies, whose calls can be made to fail or
// hang. Only the blob store is real. A fake gang runs for a second, and outputs a file that contains its prompt.
type bench struct {
	inspectErr   error
	webhooksOnly bool
	// indexed, if set, replaces the fake archive.
	indexed *archive.Videos

	t     *testing.T
	blobs *blob.Store
	log   bytes.Buffer

	mu     sync.Mutex
	desk   video.Config
	studio *Studio // on the current leader
	held   *benchTerm
	terms  uint64
	// downSince is the start of the classifier's outage.
	downSince atomic.Pointer[time.Time]

	kv      map[string][]byte
	commits int
	hold    chan struct{} // if set, commits block until it is closed
	refuse  string        // the next commit that writes this key fails
	endAt   int           // the commit at which leadership is lost; see loseAfterWrite
	after   bool

	calls   []string
	hangs   map[string]bool // calls that never return
	fails   map[string]int  // how many more times each call fails
	gangs   map[gang.ID]*gang.Status
	left    map[gang.ID]bool // gangs that have moved from Consul to the archive
	archive map[video.ID]video.Record
	old     int      // Expire calls needed to remove all expired videos
	heard   []string // webhook events, in order of delivery

	subscribers []string
	endings     []gang.Ending // not yet announced
	ended       chan struct{}

	prospect gang.Prospect // returned for every gang
	opening  gang.Opening
	maxGPUs  int // per gang, if set

	nodes            []validation.Node
	faults, warnings []media.Fault
	outputWarning    string
	notices          []gang.Notice
}

func newBench(t *testing.T) *bench {
	blobs, err := blob.Open(t.Context(), "file://"+t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { blobs.Close() })
	return &bench{
		t: t, blobs: blobs, kv: make(map[string][]byte), hangs: make(map[string]bool), fails: make(map[string]int),
		gangs: make(map[gang.ID]*gang.Status), left: make(map[gang.ID]bool), archive: make(map[video.ID]video.Record),
		ended: make(chan struct{}, 1),
		desk: video.Config{
			MaxLive: 10_000, MaxEnded: 1000, ModerationWait: time.Hour,
			NextSend: func(_ int, _, now time.Time, _ time.Duration, _ float64) (time.Time, bool) {
				return now.Add(time.Minute), true
			},
		},
	}
}

var catalog = video.Catalog{Default: "m", Models: []video.Model{{
	Name: "m", Template: "t", Sizes: []video.Size{{Width: 160, Height: 90}}, Seconds: []int{2}, FramesPerSecond: 10, Steps: 2, MaxPromptBytes: 1000, TakesImage: true,
	Measured: video.Table{{Size: video.Size{Width: 160, Height: 90}, Seconds: 2, Took: map[int]time.Duration{1: time.Second}}},
	Tiers:    []video.Tier{{Name: "production", Within: 10 * time.Second}, {Name: "interactive", Within: 10 * time.Second}},
}}}

// runService calls f in virtual time, while agents take turns as the leader.
func inBubble(t *testing.T, f func(ctx context.Context, b *bench)) { inBubbleWith(t, nil, f) }

func inBubbleWith(t *testing.T, change func(b *bench), f func(ctx context.Context, b *bench)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		b := newBench(t)
		if change != nil {
			change(b)
		}
		done := make(chan struct{})
		go func() {
			defer close(done)
			for s, held := b.elect(); ctx.Err() == nil; s, held = b.elect() {
				s.Lead(ctx, held)
			}
		}()
		synctest.Wait()
		f(ctx, b)
		cancel()
		<-done
	})
}

// elect starts a term with a new service, which knows only the committed records.
func (b *bench) elect() (*Studio, *benchTerm) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.terms++
	b.held = &benchTerm{b, gang.Fence{Epoch: 1, Index: b.terms}, make(chan struct{})}
	cfg := Config{
		Settings: Settings{b.desk, catalog, b, ValidationSettings{Tiers: map[string]int{"interactive": 1}, Limit: 100}},
		Records:  b, Endings: b, Gangs: b, Nodes: b, Inspect: b.inspect, Mailer: b, Archive: b, Blobs: b.blobs,
		Log: hclog.New(&hclog.LoggerOptions{Level: hclog.Warn, Output: b}),
	}
	if b.webhooksOnly {
		cfg = Config{WebhooksOnly: true, Settings: Settings{Desk: b.desk}, Records: b, Endings: b, Mailer: b, Log: cfg.Log}
	}
	if b.indexed != nil {
		cfg.Archive = b.indexed
		cfg.Index = b.indexed
	}
	b.studio = New(cfg)
	return b.studio, b.held
}

// Write adds to the log.
func (b *bench) Write(line []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.log.Write(line)
}

func (b *bench) logged(words string) (is bool) {
	b.set(func() { is = strings.Contains(b.log.String(), words) })
	return is
}

func (b *bench) leader() *Studio {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.studio
}

func (b *bench) set(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
}

// call records a call to a fake, and hangs or fails if the test has configured that.
func (b *bench) call(ctx context.Context, what string) error {
	b.mu.Lock()
	b.calls = append(b.calls, what)
	hangs := b.hangs[what]
	fails := b.fails[what] > 0
	b.fails[what]--
	b.mu.Unlock()
	switch {
	case hangs:
		<-ctx.Done()
		return ctx.Err()
	case fails:
		return errors.New("it is told to fail")
	}
	return nil
}

func (b *bench) called(what string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	n := 0
	for _, c := range b.calls {
		if c == what {
			n++
		}
	}
	return n
}

func (b *bench) written(key string) (is bool) {
	b.set(func() { is = b.kv[key] != nil })
	return is
}

func (b *bench) kept(id video.ID) (is bool) {
	b.set(func() { _, is = b.archive[id] })
	return is
}

// termCount returns the number of terms so far.
func (b *bench) leads() (terms uint64) {
	b.set(func() { terms = b.terms })
	return terms
}

func (b *bench) Load(ctx context.Context, prefix string) ([]KV, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	var out []KV
	for key, value := range b.kv {
		if strings.HasPrefix(key, prefix) {
			out = append(out, KV{key, value})
		}
	}
	return out, ctx.Err()
}

type benchTerm struct {
	*bench
	fence gang.Fence
	lost  chan struct{}
}

func (t *benchTerm) Fence() gang.Fence     { return t.fence }
func (t *benchTerm) SealKey() gang.SealKey { return "secret" }
func (t *benchTerm) Lost() <-chan struct{} { return t.lost }

var errDeposed = errors.New("deposed")

func (t *benchTerm) Commit(ctx context.Context, batches []gang.Batch) (int, error) {
	t.mu.Lock()
	hold := t.hold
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
	ends := t.commits == t.endAt
	refused := slices.ContainsFunc(slices.Concat(batches...), func(c gang.Change) bool { return c.Key == t.refuse })
	switch {
	case t.held != t || isClosed(t.lost):
		return 0, errDeposed
	case refused:
		t.refuse = ""
		return 0, errors.New("it is refused")
	case ends && !t.after:
		close(t.lost)
		return 0, errDeposed
	}
	for _, batch := range batches {
		for _, c := range batch {
			if _, is := t.kv[c.Key]; is && c.Create {
				return 0, fmt.Errorf("%s is to be created, and there is one", c.Key)
			}
		}
		for _, c := range batch {
			t.kv[c.Key] = c.Value
			if c.Value == nil {
				delete(t.kv, c.Key)
			}
		}
	}
	if ends {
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

func (b *bench) Submit(ctx context.Context, specs []gang.Spec) ([]gang.Status, error) {
	spec := specs[0]
	var params struct{ Prompt string }
	if err := errors.Join(json.Unmarshal(spec.Params, &params), b.call(ctx, "submit "+params.Prompt)); err != nil {
		return nil, err
	}
	id := video.ID(spec.Video).GangID()
	g := &gang.Status{Record: gang.Record{ID: id, State: gang.Running, Accepted: time.Now().UnixMilli(), Attempt: 1, Members: gang.Placement{{Node: "origin"}}}, Spec: &spec}
	b.set(func() {
		if b.gangs[id] != nil {
			b.t.Errorf("gang %s is submitted twice", id)
		}
		b.gangs[id] = g
	})
	time.AfterFunc(time.Second, func() { b.made(id, params.Prompt) })
	return []gang.Status{*g}, nil
}

// finishGang makes a gang succeed with an output file, unless the gang is configured to hang.
func (b *bench) made(id gang.ID, prompt string) {
	result, err := b.blobs.PutContent(context.Background(), gang.ResultPrefix(id), strings.NewReader(prompt), ".mp4", "video/mp4")
	b.set(func() {
		if g := b.gangs[id]; err == nil && g.State == gang.Running && !b.hangs["run "+prompt] {
			g.State = gang.Succeeded
			g.Artifact = &result
			g.GPUMillis = 1000
			g.OutputWarning = b.outputWarning
			g.Notices = b.notices
		}
	})
	b.leader().GangChanged(id)
}

func (b *bench) Cancel(ctx context.Context, id gang.ID) (gang.Status, error) {
	if err := b.call(ctx, "cancel"); err != nil {
		return gang.Status{}, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	g := b.gangs[id]
	if g == nil {
		return gang.Status{}, gang.ErrNotFound
	}
	g.State = gang.Cancelled
	return *g, nil
}

func (b *bench) Gang(ctx context.Context, id gang.ID) (gang.Status, error) {
	if err := b.call(ctx, "look for "+string(id)); err != nil {
		return gang.Status{}, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if g := b.gangs[id]; g != nil {
		return *g, nil
	}
	return gang.Status{}, gang.ErrNotFound
}

func (b *bench) OverBudget(context.Context, string) (string, error) { return "", nil }

func (b *bench) Statuses(ctx context.Context, ids []gang.ID) (out []gang.Status, err error) {
	err = b.call(ctx, "statuses")
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, id := range ids {
		if g := b.gangs[id]; g != nil && !b.left[id] {
			out = append(out, *g)
		}
	}
	return out, err
}

func (b *bench) Prospects(ctx context.Context, in gang.Inquiry) (gang.Prospects, error) {
	if err := b.call(ctx, "prospects"); err != nil {
		return gang.Prospects{}, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	out := gang.Prospects{Gangs: make(map[gang.ID]gang.Prospect), Openings: slices.Repeat([]gang.Opening{b.opening}, len(in.Specs))}
	for _, id := range in.Gangs {
		if b.gangs[id] != nil {
			out.Gangs[id] = b.prospect
		}
	}
	return out, nil
}

func (b *bench) RefusedSizes(ctx context.Context, specs []gang.Spec) (refusals []gang.SizeRefusal, err error) {
	if err := b.call(ctx, "sizes"); err != nil {
		return nil, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, spec := range specs {
		if b.maxGPUs > 0 && spec.GPUs > b.maxGPUs {
			refusals = append(refusals, gang.SizeRefusal{GPUs: spec.GPUs, Reason: &gang.RefusedError{Reason: "the cluster is too small"}})
		}
	}
	return refusals, nil
}

func (b *bench) Redact(ctx context.Context, id gang.ID) error {
	err := b.call(ctx, "redact")
	b.set(func() {
		if g := b.gangs[id]; g != nil && err == nil {
			g.Spec = g.Spec.WithoutParams()
		}
	})
	return err
}

func (b *bench) NormalizeImage(_ context.Context, content []byte, _ video.Size) ([]byte, string, error) {
	return content, "image/png", nil
}

func (b *bench) PromptText(_, prompt, _ string) string { return prompt }

func (b *bench) Prompt(ctx context.Context, _, text string, _ []byte) (video.Verdict, error) {
	return video.Verdict{Flagged: strings.Contains(text, "forbidden")}, b.call(ctx, "moderate "+text)
}

func (b *bench) Frames(ctx context.Context, tenant string, _ *moderation.Frames) (video.Verdict, error) {
	err := b.call(ctx, "moderate frames of "+tenant)
	if err != nil {
		err = fmt.Errorf("%w: %w", video.ErrNotModerated, err)
	}
	return video.Verdict{}, err
}

func (b *bench) inspect(ctx context.Context, file *os.File, _ media.Options) (media.Report, error) {
	text, err := io.ReadAll(file)
	report := media.Report{Codec: "mpeg4", Faults: b.faults, Warnings: b.warnings, Thumbnail: []byte("small"), Spritesheet: []byte("many")}
	return report, errors.Join(err, b.inspectErr, b.call(ctx, "examine "+string(text)))
}

func (b *bench) Send(ctx context.Context, s video.Send) video.SendResult {
	if err := b.call(ctx, "send to "+s.URL); err != nil {
		return video.SendResult{Err: "no answer"}
	}
	b.set(func() {
		b.heard = append(b.heard, s.Delivery.Type+" "+string(s.Delivery.Video)+string(s.Delivery.Gang))
	})
	return video.SendResult{Delivered: true, Status: 200}
}

func (b *bench) Keep(ctx context.Context, r video.Record) error {
	err := b.call(ctx, "keep")
	b.set(func() { b.archive[r.ID] = r })
	return err
}

func (b *bench) Find(ctx context.Context, id video.ID) (video.Record, error) {
	if err := b.call(ctx, "find"); err != nil {
		return video.Record{}, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if r, is := b.archive[id]; is {
		return r, nil
	}
	return video.Record{}, video.ErrNotFound
}

func (b *bench) Remove(ctx context.Context, r *video.Record) error {
	err := b.call(ctx, "remove")
	b.set(func() { delete(b.archive, r.ID) })
	return err
}

func (b *bench) Expire(ctx context.Context, _ time.Time) (more bool, err error) {
	err = b.call(ctx, "expire")
	b.set(func() {
		b.old--
		more = b.old > 0
	})
	return more, err
}

// until waits up to a minute of virtual time for a condition.
func (b *bench) until(what string, is func() bool) {
	b.t.Helper()
	for range 600 {
		synctest.Wait()
		if is() {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	b.set(func() { b.t.Fatalf("not within a minute: %s\n%s", what, b.log.String()) })
}

// untilLocked is like until, but evaluates the condition with the fakes' mutex held.
func (b *bench) sees(what string, is func() bool) {
	b.t.Helper()
	b.until(what, func() (yes bool) {
		b.set(func() { yes = is() })
		return yes
	})
}

// submission returns a request for a video, with the prompt as its idempotency key.
func sea(prompt string) video.Ask {
	return video.Ask{Tenant: "a", Key: prompt, Request: video.Request{Prompt: prompt, Webhook: "https://a.example"}}
}

// create creates a video. It retries while there is no leader, or the outcome is unknown.
func (b *bench) ask(ctx context.Context, ask video.Ask) (v video.View) {
	b.t.Helper()
	b.until("a video is accepted", func() bool {
		var err error
		v, _, err = b.leader().Create(ctx, ask)
		if err != nil && !errors.Is(err, gang.ErrNotLeading) && !errors.Is(err, gang.ErrOutcomeUnknown) {
			b.t.Fatal(err)
		}
		return err == nil
	})
	return v
}

func (b *bench) becomes(ctx context.Context, id video.ID, want video.State) (v video.View) {
	b.t.Helper()
	b.until(fmt.Sprintf("%s is %s", id, want), func() bool {
		v, _ = b.leader().Video(ctx, id) // there may be no leader
		return v.State == want
	})
	return v
}

// stored returns the blob store keys of a video's inputs and outputs.
func (b *bench) stored(id video.ID) []string {
	b.t.Helper()
	made, err := b.blobs.Keys(b.t.Context(), gang.ResultPrefix(id.GangID()))
	given, errGiven := b.blobs.Keys(b.t.Context(), video.InputPrefix(id))
	err = errors.Join(err, errGiven)
	if err != nil {
		b.t.Fatal(err)
	}
	return slices.Concat(given, made)
}
