package replay

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

var (
	noon  = time.Date(2026, 12, 1, 12, 0, 0, 123456789, time.UTC)
	rules = scheduler.Config{
		Levels: []string{"leaf"}, Tiers: []scheduler.Tier{{Name: "high", Priority: 2, Preempts: []string{"low"}}, {Name: "low", Priority: 1, MinShare: 0.1}},
		HalfLife: time.Hour,
	}
)

func testNode(id string) cluster.Spec {
	s := cluster.Spec{ID: id, Name: id, Domains: []string{"l0"}, Schedulable: true, Capacity: cluster.Resources{MemoryMiB: 1 << 20}}
	for i := range 8 {
		s.GPUs = append(s.GPUs, cluster.GPU{UUID: fmt.Sprint(id, "/", i), Index: i, Model: "H100", MemoryMiB: 81559, Healthy: true})
	}
	return s
}

func testGang(id string, seq uint64, tier string) scheduler.Gang {
	return scheduler.Gang{ID: gang.ID(id), Seq: seq, Attempt: 1, Spec: &gang.Spec{
		Name: id, Tier: tier, Tenant: "t<&>", GPUs: 8, GPUsPerNode: 8, Estimate: time.Minute, Params: []byte(`{"prompt":"a < b"}`),
	}}
}

// applyEvents applies events to an engine one second apart, and passes each step to record.
func applyEvents(e *scheduler.Engine, record func(scheduler.Event, time.Time, []scheduler.Decision, error), from int, events ...scheduler.Event) {
	for i, ev := range events {
		at := noon.Add(time.Duration(from+i) * time.Second)
		decisions, refused := e.Apply(ev, at)
		record(ev, at, decisions, refused)
	}
}

var sampleEvents = []scheduler.Event{
	scheduler.Together{scheduler.NodeSet{Node: testNode("n1")}, scheduler.Past{Tenant: "t<&>", GPUs: 0.1}},
	scheduler.Submit{Gang: testGang("a", 1, "low")},
	scheduler.Submit{Gang: testGang("b", 2, "high")},
	scheduler.Submit{Gang: testGang("b", 2, "high")}, // refused
	scheduler.Tick{},
	scheduler.Release{Seat: scheduler.Seat{ID: "a", Attempt: 1}},
	scheduler.Withdraw{ID: "none"},
}

// sampleRecording returns a recording of sampleEvents.
func sampleRecording(t testing.TB) []byte {
	e := scheduler.New(rules)
	var out bytes.Buffer
	writer, err := NewSyncWriter(&out, "1.2.3", rules, e.Snapshot())
	if err != nil {
		t.Fatal(err)
	}
	applyEvents(e, func(ev scheduler.Event, at time.Time, d []scheduler.Decision, refused error) {
		if err := writer.Record(ev, at, d, refused); err != nil {
			t.Fatal(err)
		}
	}, 0, sampleEvents...)
	return out.Bytes()
}

// Every field of every event and decision survives encoding and decoding.
func TestCodec_RoundTripsEveryKind(t *testing.T) {
	g := testGang("g", 7, "low")
	g.Spec.Params = nil
	g.NotBefore = noon
	g.Avoid = []string{"n"}
	g.Held = true
	g.Accepted = true
	g.Done = time.Second
	place := gang.Placement{{Node: "n", GPUs: []int{0, 1}}}
	seat := scheduler.Seat{ID: "g", Attempt: 2, Member: 1}
	all := scheduler.Together{
		scheduler.NodeSet{Node: testNode("n")}, scheduler.NodeGone{ID: "n"}, scheduler.Submit{Gang: g}, scheduler.Withdraw{ID: "g"},
		scheduler.Adopt{Gang: g, Placement: place, Held: []int{0}, Began: noon, Ready: noon, Owed: true, Ending: true},
		scheduler.Occupy{Seat: seat, Place: place[0], Need: gang.Need{MemoryMiB: 5}}, scheduler.Began{ID: "g", Attempt: 2}, scheduler.Ending{ID: "g", Attempt: 2},
		scheduler.Hold{ID: "g", Held: true}, scheduler.Reorder{{ID: "g", Seq: 3}, {ID: "h", Seq: 4}}, scheduler.Past{Tenant: "t", GPUs: 1.0 / 3},
		scheduler.Release{Seat: seat}, scheduler.Saved{ID: "g", Attempt: 2, Done: time.Hour}, scheduler.Tick{}, scheduler.Together{scheduler.Tick{}},
		scheduler.Warm{Place: place[0], Model: "wan"},
		scheduler.WindowSet{Window: scheduler.Window{Name: "w", From: noon, Until: noon.Add(time.Hour), Nodes: []string{"n"}, Level: "leaf", Domain: "l0", Tenants: []string{"t"}}},
		scheduler.WindowGone{Name: "w"},
		scheduler.Reconfigure{Rules: scheduler.Config{Tenants: []scheduler.Tenant{{Name: "t", MaxGPUs: 8}}}},
		scheduler.Unsaved{ID: "g", Attempt: 2}, scheduler.ModelLoad{Model: "wan", Load: time.Minute}, scheduler.Progress{ID: "g", Attempt: 2, Remaining: time.Minute},
		scheduler.DefineSet{Name: "s", Nodes: []string{"n"}, Invert: true, Reason: "r"}, scheduler.UpdateSet{Name: "s", Add: []string{"m"}, Remove: []string{"n"}},
		scheduler.CheckpointSet{ID: "g", Home: []string{"n"}, Upload: scheduler.UploadAtHome, Done: time.Hour},
		scheduler.DeleteSet{Name: "s"}, scheduler.Restrict{ID: "g", Within: []string{"s"}},
		scheduler.Parked{Place: place[0], Models: []string{"a"}, Loading: "b", Slots: 2, NoPreload: true}, scheduler.ModelWake{Model: "wan", Wake: time.Second},
	}
	if len(all) != len(events) {
		t.Errorf("the test covers %d kinds of events, want all %d", len(all), len(events))
	}
	want := Step{N: 3, At: noon, Event: all, Refused: "no", Decisions: []scheduler.Decision{
		scheduler.Start{ID: "g", Attempt: 2, Placement: place, GPUs: 2, Warm: 1, Done: time.Second, Owed: true, Rankings: [][]string{{"a"}}},
		scheduler.Preload{Place: place[0], Model: "b", Evict: "a"},
		scheduler.Stop{ID: "g", Attempt: 2, Cause: scheduler.Preempted, Mode: scheduler.Hard, For: "h", To: 4, ByWindow: true, By: noon}, scheduler.CallOff{ID: "g", Attempt: 2},
		scheduler.Wait{IDs: []gang.ID{"g", "h"}, Code: client.WaitQuota, For: "i"}, scheduler.Reserve{ID: "g", Start: noon, MovedBy: "order"},
	}}
	if len(want.Decisions) != len(decisions) {
		t.Errorf("the test covers %d kinds of decisions, want all %d", len(want.Decisions), len(decisions))
	}
	text, err := want.Encode()
	if err != nil {
		t.Fatal(err)
	}
	got, err := decoderFor(Revision).step(text)
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("read %+v, %v\nwant %+v", got, err, want)
	}
}

func TestReplay_ReproducesTheRecordedSteps(t *testing.T) {
	text := sampleRecording(t)
	if bytes.Contains(text, []byte("prompt")) {
		t.Error("the recording contains a user's runner parameters")
	}
	r, err := NewReader(bytes.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	steps := 0
	refused := 0
	e, err := r.Replay(func(s Step) (bool, error) {
		steps++
		if s.Refused != "" {
			refused++
		}
		return true, nil
	})
	if err != nil || steps != len(sampleEvents) || refused != 2 || r.CutOff || r.Head.Version != "1.2.3" {
		t.Errorf("replayed %d steps, of which %d were refused, with the error %v; want every step, 2 refused and no error", steps, refused, err)
	}
	if e.IsPending("a") || e.IsPending("b") {
		t.Error("a gang is still pending after the replay")
	}
	// Replay only up to a given time.
	r, err = NewReader(bytes.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	e, err = r.Replay(func(s Step) (bool, error) { return s.N <= 3, nil })
	if err != nil || !e.IsPending("b") {
		t.Errorf("after event 3, IsPending(b) = %t with the error %v, want true and no error", e.IsPending("b"), err)
	}
}

func TestReplay_ReportsADifferentDecision(t *testing.T) {
	text := strings.Replace(string(sampleRecording(t)), `"mode":"hard"`, `"mode":"graceful"`, 1)
	r, err := NewReader(strings.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	other := new(DifferenceError)
	if _, err := r.Replay(nil); !errors.As(err, &other) || other.Recorded.N != 3 || !strings.Contains(err.Error(), `"mode":"graceful"`) || !strings.Contains(err.Error(), `"mode":"hard"`) {
		t.Errorf("got %v, want a DifferenceError for event 3 that shows both modes", err)
	}
}

func TestReader_RefusesInvalidFiles(t *testing.T) {
	lines := strings.SplitAfter(string(sampleRecording(t)), "\n")
	head := lines[0]
	for name, c := range map[string]struct{ text, want string }{
		"an empty file":        {"", "line 1: the file is empty"},
		"another format":       {strings.Replace(head, `"gangd_record":1`, `"gangd_record":9`, 1), "line 1: unsupported format 9"},
		"an unknown rule":      {strings.Replace(head, `"rules":{`, `"rules":{"magic":1,`, 1), `line 1: json: unknown field "magic"`},
		"a bad snapshot":       {strings.Replace(head, `"seen":0`, `"nodes":[{"spec":{"id":"n","name":"n","schedulable":true},"index":0}],"seen":1`, 1), "line 1: restore an engine"},
		"no JSON":              {head + "here\n", "line 2: invalid character"},
		"a repeated step":      {head + lines[1] + lines[1], "line 3: event 1 follows event 1"},
		"two steps on a line":  {head + strings.TrimSpace(lines[1]) + lines[2], "line 2: more than one value"},
		"an unknown kind":      {head + `{"n":1,"at":"2026-12-01T12:00:00Z","event":{"magic":{}}}` + "\n", `line 2: unknown kind "magic"`},
		"two kinds":            {head + `{"n":1,"at":"2026-12-01T12:00:00Z","event":{"tick":{},"withdraw":{}}}` + "\n", "line 2: object has 2 fields"},
		"no event":             {head + `{"n":1,"at":"2026-12-01T12:00:00Z"}` + "\n", "line 2: "},
		"null":                 {head + `{"n":1,"at":"2026-12-01T12:00:00Z","event":null}` + "\n", "line 2: object has 0 fields"},
		"no spec":              {head + `{"n":1,"at":"2026-12-01T12:00:00Z","event":{"submit":{"gang":{"id":"a"}}}}` + "\n", "line 2: gang a has no specification"},
		"an empty spec":        {head + `{"n":1,"at":"2026-12-01T12:00:00Z","event":{"submit":{"gang":{"id":"a","spec":{}}}}}` + "\n", "line 2: gang a: gpus: 0 is less than 1"},
		"a time too late":      {head + `{"n":1,"at":"2926-12-01T12:00:00Z","event":{"tick":{}}}` + "\n", "line 2: 2926-12-01T12:00:00Z"},
		"no such GPU":          {head + `{"n":1,"at":"2026-12-01T12:00:00Z","event":{"occupy":{"seat":{"id":"a"},"place":{"node":"n","gpus":[64]}}}}` + "\n", "line 2: place: invalid GPU indexes [64]"},
		"deeply nested events": {head + `{"n":1,"at":"2026-12-01T12:00:00Z","event":` + strings.Repeat(`{"together":[`, 20) + strings.Repeat(`]}`, 20) + `}` + "\n", "line 2: events are nested"},
	} {
		t.Run(name, func(t *testing.T) {
			r, err := NewReader(strings.NewReader(c.text))
			if err == nil {
				_, err = r.Replay(nil)
			}
			if !errors.Is(err, ErrUnreadable) || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%v, want %q", err, c.want)
			}
		})
	}
}

// A killed process can leave half a line.
func TestReader_IgnoresATruncatedLastLine(t *testing.T) {
	text := sampleRecording(t)
	r, err := NewReader(bytes.NewReader(text[:len(text)-5]))
	if err != nil {
		t.Fatal(err)
	}
	n := 0
	if _, err := r.Replay(func(Step) (bool, error) { n++; return true, nil }); err != nil || n != len(sampleEvents)-1 || !r.CutOff {
		t.Errorf("replayed %d steps with CutOff = %t and the error %v, want all but the last, true and no error", n, r.CutOff, err)
	}
}

// A full file is rotated. Each file can be replayed alone, and together they have all steps.
func TestWriter_RotatesFiles(t *testing.T) {
	path := filepath.Join(t.TempDir(), "record.jsonl")
	w := NewWriter(Options{Path: path, MaxBytes: 3000, Keep: 2, Log: hclog.NewNullLogger()})
	e := scheduler.New(rules)
	begins := 0
	n := 0
	for begins < 6 {
		if w.WantsBeginning() {
			w.Begin(rules, e.Snapshot())
			begins++
		}
		applyEvents(e, w.Record, n, scheduler.NodeSet{Node: testNode(fmt.Sprint("n", n%50))}, scheduler.Submit{Gang: testGang(fmt.Sprint("g", n), uint64(n+1), "low")})
		n += 2
		for len(w.queue) > 0 { // Wait for the writer, which is slower than this loop.
			runtime.Gosched()
		}
	}
	w.Close()
	if w.Lost() > 0 {
		t.Errorf("%d steps were lost", w.Lost())
	}
	for _, name := range []string{path, path + ".1", path + ".2"} {
		if n := stepsOf(t, name); name != path && n == 0 {
			t.Errorf("%s has no steps", name)
		}
	}
	if _, err := os.Stat(path + ".3"); err == nil {
		t.Error("more than Keep rotated files exist")
	}
}

// The large event of a failover is encoded in the background while the engine continues.
func TestWriter_EncodesLargeStepsInTheBackground(t *testing.T) {
	path := filepath.Join(t.TempDir(), "record.jsonl")
	w := NewWriter(Options{Path: path, MaxBytes: 1 << 30, Log: hclog.NewNullLogger()})
	e := scheduler.New(rules)
	w.Begin(rules, e.Snapshot())
	var queue scheduler.Together
	for i := range uint64(10 * maxInlineEvents) {
		queue = append(queue, scheduler.Submit{Gang: testGang(fmt.Sprint("q", i), i+1, "low")})
	}
	var nodes, runs scheduler.Together
	for i := range uint64(2 * maxInlineEvents) {
		node, id := fmt.Sprint("n", i), fmt.Sprint("r", i)
		nodes = append(nodes, scheduler.NodeSet{Node: testNode(node)})
		runs = append(runs, scheduler.Adopt{Gang: testGang(id, 100_000+i, "low"), Began: noon, Placement: gang.Placement{{Node: node, GPUs: []int{0, 1, 2, 3, 4, 5, 6, 7}}}})
	}
	applyEvents(e, w.Record, 0, scheduler.Together{nodes, runs, queue})
	var laterEvents []scheduler.Event // these events change all state that the large event created
	for i := range maxInlineEvents {
		node := testNode(fmt.Sprint("n", i))
		node.GPUs[i%8].Healthy = false
		laterEvents = append(laterEvents, scheduler.Release{Seat: scheduler.Seat{ID: gang.ID(fmt.Sprint("r", i)), Attempt: 1}}, scheduler.NodeSet{Node: node})
	}
	applyEvents(e, w.Record, 1, laterEvents...)
	w.Close()
	if n := stepsOf(t, path); n != uint64(1+len(laterEvents)) || w.Lost() > 0 {
		t.Errorf("%d steps of %d, %d lost", n, 1+len(laterEvents), w.Lost())
	}
}

// stepsOf replays a file, fails on any difference, and returns its number of steps.
func stepsOf(t *testing.T, path string) uint64 {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	r, err := NewReader(f)
	if err == nil {
		_, err = r.Replay(nil)
	}
	if err != nil {
		t.Fatalf("%s: %v", path, err)
	}
	return r.lastStep
}

// A failing disk never blocks the caller, and no step is written without a head before it.
func TestWriter_FailingDiskDoesNotBlock(t *testing.T) {
	var log bytes.Buffer
	w := NewWriter(Options{Path: filepath.Join(t.TempDir(), "none", "record.jsonl"), MaxBytes: 1000, Log: hclog.New(&hclog.LoggerOptions{Output: &log})})
	e := scheduler.New(rules)
	w.Begin(rules, e.Snapshot())
	applyEvents(e, w.Record, 0, sampleEvents...)
	w.Close()
	if w.Lost() != uint64(len(sampleEvents)) || strings.Count(log.String(), "recording paused") != 1 {
		t.Errorf("%d of %d steps were lost; log: %s", w.Lost(), len(sampleEvents), log.String())
	}
}

// If the disk is full when a new file should start, the existing files are kept.
func TestWriter_FullDiskKeepsExistingFiles(t *testing.T) {
	path := filepath.Join(t.TempDir(), "record.jsonl")
	f := &file{options: Options{Path: path, Keep: 2}, create: create}
	for n := range 3 {
		if err := f.start(&Head{Format: Format, Version: fmt.Sprint(n)}); err != nil {
			t.Fatal(err)
		}
	}
	f.create = func(path string) (io.WriteCloser, error) {
		out, err := create(path)
		return fullDisk{out}, err
	}
	for range 5 {
		if err := f.start(&Head{Format: Format, Version: "none"}); !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("on a full disk, start returned %v, want ENOSPC", err)
		}
	}
	for name, version := range map[string]string{path: "2", path + ".1": "1", path + ".2": "0"} {
		text, err := os.ReadFile(name)
		if r, bad := NewReader(bytes.NewReader(text)); err != nil || bad != nil || r.Head.Version != version {
			t.Errorf("%s has %q, %v, %v; want the head of version %s", name, text, err, bad, version)
		}
	}
	if left, err := filepath.Glob(path + ".new*"); err != nil || len(left) > 0 {
		t.Errorf("temporary files remain: %v, %v", left, err)
	}
}

// fullDisk writes only half of each buffer.
type fullDisk struct{ io.WriteCloser }

func (d fullDisk) Write(p []byte) (int, error) {
	n, err := d.WriteCloser.Write(p[:len(p)/2])
	return n, cmp.Or(err, error(syscall.ENOSPC))
}

// The queue for a hung disk is limited in bytes, because steps and heads can be large.
func TestWriter_HungDiskHasABoundedQueue(t *testing.T) {
	large := scheduler.Wait{IDs: []gang.ID{gang.ID(strings.Repeat("g", 1<<20))}}
	w := &Writer{options: Options{Log: hclog.NewNullLogger()}, queue: make(chan any, maxQueued)}
	w.Begin(rules, scheduler.Snapshot{})
	for range 2 * maxQueuedBytes >> 20 {
		w.Record(scheduler.Tick{}, noon, []scheduler.Decision{large}, nil)
	}
	if queued := w.bytes.Load(); queued > maxQueuedBytes || w.Lost() == 0 || w.WantsBeginning() {
		t.Errorf("%d bytes are queued, %d steps are lost, and WantsBeginning() = %t; want a bounded queue, lost steps and false", queued, w.Lost(), w.WantsBeginning())
	}
	for range 100 { // once for each time that the agent becomes leader
		w.Begin(rules, scheduler.Snapshot{})
	}
	if queued := w.bytes.Load(); queued > maxQueuedBytes {
		t.Errorf("%d bytes are queued, want at most maxQueuedBytes", queued)
	}
}

// Steps that arrive faster than the disk accepts them are dropped until the next file starts.
func TestWriter_SlowDiskDropsSteps(t *testing.T) {
	w := &Writer{options: Options{Log: hclog.NewNullLogger()}, queue: make(chan any, 2)}
	if !w.WantsBeginning() {
		t.Error("WantsBeginning() = false for a new writer, want true")
	}
	e := scheduler.New(rules)
	w.Begin(rules, e.Snapshot())
	applyEvents(e, w.Record, 0, sampleEvents...) // one step fits in the queue
	if got := w.Lost(); got != uint64(len(sampleEvents))-1 {
		t.Errorf("%d steps were lost", got)
	}
	<-w.queue
	if last := <-w.queue; !bytes.Contains(last.([]byte), []byte(`"n":1,`)) {
		t.Errorf("the item after the head is %s, want step 1", last)
	}
	w.Begin(rules, e.Snapshot())
	if w.WantsBeginning() {
		t.Error("WantsBeginning() = true after Begin, want false")
	}
	applyEvents(e, w.Record, 10, scheduler.Tick{})
	<-w.queue
	if next := <-w.queue; !bytes.Contains(next.([]byte), []byte(`"n":1,`)) {
		t.Errorf("the item after the second head is %s, want step 1", next)
	}
}

// The reader refuses input that is not a recording, and never panics.
func FuzzReader(f *testing.F) {
	f.Add(sampleRecording(f))
	f.Add([]byte(relabeled(sampleRecording(f), 1)))
	f.Add([]byte(releasedRecording(f, "warm")))
	f.Add([]byte(`{"gangd_record":1,"version":"","rules":{},"snapshot":{}}` + "\n"))
	f.Fuzz(func(t *testing.T, text []byte) {
		r, err := NewReader(bytes.NewReader(text))
		if err != nil {
			return
		}
		if again, err := NewReader(bytes.NewReader(text)); err == nil {
			_, _ = again.Replay(nil)
		}
		for {
			s, err := r.Next()
			if err != nil {
				if !errors.Is(err, io.EOF) && !errors.Is(err, ErrUnreadable) {
					t.Fatal(err)
				}
				return
			}
			again, err := s.Encode()
			if err != nil {
				t.Fatal(err)
			}
			if back, err := decoderFor(Revision).step(again); err != nil || back.N != s.N {
				t.Fatalf("the re-encoded step %s does not decode to the same step: %v", again, err)
			}
		}
	})
}
