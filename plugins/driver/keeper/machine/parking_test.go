package machine

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/plugins/driver/keeper/machine/modelset"
)

const testBudget = 100

// parkingLane is a machine with two simulated ranks and simulated I/O. Their responses wait in queues until the test
// delivers them.
type parkingLane struct {
	t   interface{ Fatalf(string, ...any) }
	m   *Machine
	now time.Time

	sizes     map[string]int64 // keyed by model name; a model without a size does not exist
	fileBytes map[string]int64
	// wakeFailures is how many more wakes of a model fail.
	wakeFailures map[string]int
	// ignoresMaxBytes makes the ranks ignore Load.MaxBytes. noBackground makes them refuse background loads.
	ignoresMaxBytes, noBackground bool

	queues   [3][]Event // one for each of the two ranks, and one for the keeper's I/O
	open     map[int]string
	loads    map[int]runner.Load // keyed by model ID; an entry is deleted when its eviction is ordered
	activeID int
	gangs    int
	trace    []string
	reports  []*linkpb.KeeperReport
	// observe is called with each action before the action takes effect.
	observe func(Action)
}

func newParkingLane(t interface{ Fatalf(string, ...any) }) *parkingLane {
	return &parkingLane{
		t: t, m: newTestMachine(""), now: t0, observe: func(Action) {},
		sizes:     map[string]int64{"a": 30, "b": 30, "c": 30, "d": 30, "big": 80, "huge": 150},
		fileBytes: map[string]int64{}, wakeFailures: map[string]int{}, open: map[int]string{}, loads: map[int]runner.Load{},
	}
}

// runFor returns a run of a model, which is given as NAME or NAME#DIGEST.
func (l *parkingLane) runFor(model string) *linkpb.Run {
	l.gangs++
	run := runOf(fmt.Sprintf("g%d", l.gangs), 1)
	name, digest, pinned := strings.Cut(model, "#")
	run.Model = name
	run.ParkBytes = testBudget
	if pinned {
		run.Pins = []*linkpb.Pin{{Kind: string(gang.PinModel), Digest: digest}}
	}
	return run
}

func (l *parkingLane) admit(model string) {
	l.apply(orderOf(5, &linkpb.Admitted{OpenedFor: l.runFor(model)}))
}

func (l *parkingLane) start(model string) {
	l.admit(model)
	l.apply(RankMessage{0, runner.Hello{Parking: true}}, RankMessage{1, runner.Hello{Parking: true}})
	l.settle()
}

func (l *parkingLane) orderSwitch(model string, ranking ...string) *linkpb.Run {
	o := orderOf(5, nil)
	run := l.runFor(model)
	o.Order.Order = &linkpb.KeeperOrder_Switch{Switch: &linkpb.Switch{Run: run, Ranking: ranking}}
	l.apply(o)
	return run
}

func (l *parkingLane) switchTo(models ...string) {
	for _, model := range models {
		l.orderSwitch(model)
		l.settle()
	}
}

func (l *parkingLane) preload(model string, evict ...string) {
	o := orderOf(5, nil)
	run := l.runFor(model)
	o.Order.Order = &linkpb.KeeperOrder_Preload{Preload: &linkpb.Preload{Model: run.Model, Pins: run.Pins, Evict: evict}}
	l.apply(o)
}

// run starts a gang, and returns a function that finishes it.
func (l *parkingLane) run(model string) (finish func(heldBytes uint64)) {
	run := l.runFor(model)
	attempt := AttemptOf(run)
	l.apply(orderOf(5, run), Dispatched{Attempt: attempt})
	return func(heldBytes uint64) {
		result := runner.Result{Attempt: attempt}
		l.apply(RankMessage{0, result}, RankMessage{1, result}, Stored{Attempt: attempt, HeldBytes: heldBytes})
	}
}

func (l *parkingLane) wait(d time.Duration) {
	l.now = l.now.Add(d)
	for fired := 0; !l.m.Deadline().IsZero() && !l.now.Before(l.m.Deadline()); fired++ {
		if fired > 10 {
			l.t.Fatalf("a timer keeps firing")
		}
		l.apply(Tick{})
	}
}

const ioQueue = 2

func (l *parkingLane) deliver(queue int) {
	if events := l.queues[queue]; len(events) > 0 {
		l.queues[queue] = events[1:]
		l.apply(events[0])
	}
}

func (l *parkingLane) settle() {
	for rounds := 0; len(slices.Concat(l.queues[:]...)) > 0; rounds++ {
		if rounds > 1000 {
			l.t.Fatalf("the lane does not settle: %v", l.trace)
		}
		for queue := range l.queues {
			l.deliver(queue)
		}
	}
}

func (l *parkingLane) apply(events ...Event) {
	l.now = l.now.Add(time.Millisecond)
	for _, e := range events {
		for _, a := range l.m.Apply(l.now, e) {
			l.observe(a)
			l.perform(a)
		}
	}
}

func (l *parkingLane) tracef(format string, args ...any) {
	l.trace = append(l.trace, fmt.Sprintf(format, args...))
}

func (l *parkingLane) perform(a Action) {
	response := func(e Event) { l.queues[ioQueue] = append(l.queues[ioQueue], e) }
	switch a := a.(type) {
	case OpenModel:
		l.open[a.ID] = a.Name
		e := ModelOpened{ID: a.ID, SharedDir: "shared", FileBytes: l.fileBytes[a.Name]}
		if a.Version == "missing" {
			e.Err = ErrPinUnusable
		}
		response(e)
	case MeasureModel:
		response(ModelMeasured{ID: a.ID, SharedBytes: l.sizes[l.open[a.ID]] - 2})
	case CloseModel:
		delete(l.open, a.ID)
		response(ModelClosed(a))
	case Broadcast:
		reply := l.respond(a.Message)
		for local := range 2 {
			l.queues[local] = append(l.queues[local], RankMessage{local, reply})
		}
	case Dispatch:
		l.tracef("run:%s", a.Model)
	case Terminate:
		l.tracef("end")
	case Report:
		l.record(a.KeeperReport)
	}
}

func (l *parkingLane) record(r *linkpb.KeeperReport) {
	l.reports = append(l.reports, r)
	switch ready, failed := r.GetReady(), r.GetSwitchFailed(); {
	case ready.GetWakeMillis() > 0:
		l.tracef("Woken:%s", ready.Model)
	case ready.GetLoadMillis() > 0:
		l.tracef("Loaded:%s", ready.Model)
	case ready != nil:
		l.tracef("Ready:%s", ready.Model)
	case failed != nil:
		l.tracef("Failed:%s/%v", failed.Class, failed.Closing)
	case r.GetRefused() != nil, r.GetError() != nil:
		l.tracef("%s", describe(Report{r}))
	}
}

func (l *parkingLane) respond(order runner.Message) runner.Message {
	switch o := order.(type) {
	case runner.Load:
		l.loads[o.ID] = o
		l.tracef("%s:%s/%d", map[bool]string{false: "load", true: "preload"}[o.Background], o.Model.Name, o.MaxBytes)
		switch size := l.sizes[o.Model.Name]; {
		case o.Background && l.noBackground:
			return runner.ModelError{ID: o.ID, Class: runner.ClassUnsupported}
		case size == 0:
			return runner.ModelError{ID: o.ID, Class: runner.ClassBadModel, Message: "no such model"}
		case o.MaxBytes > 0 && size > o.MaxBytes && !l.ignoresMaxBytes:
			return runner.ModelError{ID: o.ID, Class: runner.ClassTooLarge, Bytes: size}
		}
		return runner.Loaded{ID: o.ID, Bytes: 1}
	case runner.Wake:
		model := l.loads[o.ID].Model
		l.tracef("wake:%s", model.Name)
		l.activeID = 0
		if l.wakeFailures[model.Name] > 0 {
			l.wakeFailures[model.Name]--
			return runner.ModelError{ID: o.ID, Class: runner.ClassWake}
		}
		l.activeID = o.ID
		return runner.Ready{ID: o.ID, ModelDigest: model.Name + model.Version}
	}
	id := order.(runner.Evict).ID
	l.tracef("evict:%s", l.open[id])
	delete(l.loads, id)
	return runner.Evicted{ID: id}
}

// describeModels describes the models in the latest Parking report.
func (l *parkingLane) describeModels() string {
	for _, r := range slices.Backward(l.reports) {
		if p := r.GetParking(); p != nil {
			text := fmt.Sprintf("%s=%d", p.Model, p.ActiveBytes)
			for _, x := range p.Models {
				text += fmt.Sprintf(" %s=%d%s", x.Model, x.Bytes, map[bool]string{true: "..."}[x.Loading])
			}
			return text + fmt.Sprintf(" slots=%d", p.Slots) + map[bool]string{true: " no_preload"}[p.NoPreload]
		}
	}
	return ""
}

// parkingCase is a test case that starts with an idle lane. The lane was opened for model a, and has then switched to
// each of the models in before.
type parkingCase struct {
	before           []string
	do               func(*parkingLane)
	want, wantModels string // wantModels is not checked if it is empty
}

func runParkingCases(t *testing.T, cases map[string]parkingCase) {
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			l := newParkingLane(t)
			l.start("a")
			l.switchTo(c.before...)
			l.trace = nil
			c.do(l)
			l.settle()
			if got := strings.Join(l.trace, " "); got != c.want {
				t.Errorf("got  %s\nwant %s", got, c.want)
			}
			if got := l.describeModels(); c.wantModels != "" && got != c.wantModels {
				t.Errorf("the lane holds %q, want %q", got, c.wantModels)
			}
		})
	}
}

func switchTo(models ...string) func(*parkingLane) {
	return func(l *parkingLane) { l.switchTo(models...) }
}

func TestSwitch_EvictsToFit(t *testing.T) {
	b := []string{"b"}
	bc := []string{"b", "c"}
	runParkingCases(t, map[string]parkingCase{
		"load":                     {nil, switchTo("b"), "load:b/70 wake:b Loaded:b", "b=30 a=30 slots=2"},
		"wake":                     {b, switchTo("a"), "wake:a Woken:a", "a=30 b=30 slots=2"},
		"target is already active": {nil, switchTo("a"), "Ready:a", "a=30 slots=2"},
		"least recently used": {bc, switchTo("d"),
			"load:d/10 evict:d evict:a load:d/40 wake:d Loaded:d", "d=30 b=30 c=30 slots=2"},
		"ranking and file size choose the victim": {bc, func(l *parkingLane) { l.fileBytes["d"] = 30; l.orderSwitch("d", "a", "c", "b") },
			"evict:b load:d/40 wake:d Loaded:d", ""},
		"unranked models are evicted first": {bc, func(l *parkingLane) { l.fileBytes["d"] = 30; l.orderSwitch("d", "a") },
			"evict:b load:d/40 wake:d Loaded:d", ""},
		"an earlier measurement predicts the size": {[]string{"b", "c", "d"}, switchTo("a"), "evict:b load:a/40 wake:a Loaded:a", ""},
		"large files do not evict the active model": {nil, func(l *parkingLane) { l.fileBytes["b"] = 500; l.switchTo("b") },
			"load:b/70 wake:b Loaded:b", ""},
		"target fits only alone": {nil, switchTo("big"), "load:big/70 evict:big evict:a load:big/100 wake:big Loaded:big", "big=80 slots=0"},
		"target exceeds the budget": {b, switchTo("huge"),
			"load:huge/40 evict:huge evict:a evict:b load:huge/0 wake:huge Loaded:huge", "huge=0 slots=0 no_preload"},
		"an oversized model is never parked": {[]string{"huge"}, switchTo("b"), "load:b/100 evict:huge wake:b Loaded:b", "b=30 slots=2"},
		"target is larger than its load limit": {b, func(l *parkingLane) {
			l.ignoresMaxBytes = true
			l.sizes["c"] = 60
			l.switchTo("c")
		},
			"load:c/40 evict:a wake:c Loaded:c", "c=60 b=30 slots=1"},
		"another version of a name": {[]string{"b#1"}, switchTo("b#2"), "load:b/40 wake:b evict:b Loaded:b", "b=30 a=30 slots=2"},
	})
}

func TestSwitch_EvictsTheActiveModelByValue(t *testing.T) {
	bc := []string{"b", "c"}
	orderSwitchTo := func(model string, wakeFailures int) func(*parkingLane) {
		return func(l *parkingLane) {
			l.fileBytes[model] = 30
			l.wakeFailures["b"] = wakeFailures
			l.orderSwitch(model, "b", "a", "c")
		}
	}
	runParkingCases(t, map[string]parkingCase{
		"load succeeds":    {bc, orderSwitchTo("d", 0), "evict:c load:d/40 wake:d Loaded:d", "d=30 a=30 b=30 slots=2"},
		"load fails":       {bc, orderSwitchTo("none", 0), "evict:c load:none/40 evict:none wake:b Failed:bad_model/false Ready:b", "b=30 a=30 slots=2"},
		"substitute fails": {bc, orderSwitchTo("none", 1), "evict:c load:none/40 evict:none wake:b evict:b Failed:bad_model/true end", ""},
	})
}

func TestSwitch_Fails(t *testing.T) {
	b := []string{"b"}
	runParkingCases(t, map[string]parkingCase{
		"the lane stays warm": {nil, func(l *parkingLane) { l.switchTo("none"); l.run("a") },
			"load:none/70 evict:none Failed:bad_model/false Ready:a run:a", "a=30 slots=2"},
		"not in the cache": {nil, switchTo("b#missing"), "Failed:" + nodeErrorClass(ErrPinUnusable) + "/false Ready:a", "a=30 slots=2"},
		"a failed wake falls back to a load": {b, func(l *parkingLane) { l.wakeFailures["a"] = 1; l.switchTo("a") },
			"wake:a evict:a evict:b load:a/100 wake:a Ready:a", "a=30 slots=2"},
		"the fallback is tried only once": {b, func(l *parkingLane) { l.wakeFailures["a"] = 2; l.switchTo("a") },
			"wake:a evict:a evict:b load:a/100 wake:a evict:a Failed:wake/true end", ""},
		"ready_timeout": {nil, func(l *parkingLane) { l.wait(time.Hour); l.orderSwitch("b"); l.wait(time.Minute) }, "Failed:load/true end", ""},
		"an eviction hangs": {[]string{"b", "c", "d"}, func(l *parkingLane) {
			l.m.settings.readyTimeout = time.Hour
			l.orderSwitch("a")
			l.deliver(ioQueue)
			l.wait(modelset.EvictTimeout)
		}, "evict:b Failed:load/true end", ""},
		"a rank exits": {nil, func(l *parkingLane) { l.orderSwitch("b"); l.apply(Exited{Exit: exitBySIGKILL}) }, "Failed:load/true end", ""},
		"cancelled": {nil, func(l *parkingLane) {
			l.run("a")(0)
			l.apply(orderOf(5, &linkpb.Cancel{Gang: l.orderSwitch("b").Gang, Attempt: 1}))
		}, "run:a end", ""},
		"during a run": {nil, func(l *parkingLane) { l.run("a"); l.orderSwitch("b") }, "run:a Refused", "a=30 slots=2"},
		"replaced by another switch": {nil, func(l *parkingLane) { l.orderSwitch("b"); l.deliver(ioQueue); l.orderSwitch("c") },
			"load:b/70 evict:b load:c/70 wake:c Loaded:c", "c=30 a=30 slots=2"},
		"replaced during a wake": {b, func(l *parkingLane) { l.orderSwitch("a"); l.orderSwitch("b") }, "wake:a wake:b Woken:b", "b=30 a=30 slots=2"},
	})
}

func TestRun_NeedsTheActiveModel(t *testing.T) {
	run := func(model string) func(*parkingLane) { return func(l *parkingLane) { l.run(model) } }
	runParkingCases(t, map[string]parkingCase{
		"active model with the same digest": {[]string{"b#1"}, run("b#1"), "run:b1", ""},
		"a parked model":                    {[]string{"b"}, run("a"), "Refused", ""},
		"another version":                   {[]string{"b#1"}, run("b#2"), "Refused", ""},
		"an old leader":                     {nil, run(""), "run:a", ""},
		"an old leader, after a switch":     {[]string{"b"}, run(""), "Refused", ""},
	})
}

func TestPreload_Cases(t *testing.T) {
	bc := []string{"b", "c"}
	runParkingCases(t, map[string]parkingCase{
		"during a run":          {nil, func(l *parkingLane) { l.run("a"); l.preload("b") }, "run:a preload:b/70", "a=30 b=30 slots=2"},
		"evicts before loading": {bc, func(l *parkingLane) { l.preload("d", "b", "c") }, "evict:b preload:d/40", "c=30 a=30 d=30 slots=2"},
		"does not fit":          {bc, func(l *parkingLane) { l.fileBytes["d"] = 30; l.preload("d") }, "", "c=30 a=30 b=30 slots=2 no_preload"},
		"a switch waits for the preload": {nil, func(l *parkingLane) { l.preload("b"); l.deliver(ioQueue); l.orderSwitch("b") },
			"preload:b/70 wake:b Ready:b", ""},
		"a load abandons the preload": {nil, func(l *parkingLane) { l.preload("b"); l.deliver(ioQueue); l.orderSwitch("c"); l.deliver(ioQueue) },
			"preload:b/70 evict:b load:c/70 wake:c Loaded:c", "c=30 a=30 slots=2"},
		"a wake does not abandon the preload": {[]string{"b"}, func(l *parkingLane) { l.preload("c"); l.deliver(ioQueue); l.orderSwitch("a") },
			"preload:c/40 wake:a Woken:a", "a=30 b=30 c=30 slots=2"},
		"unsupported": {nil, func(l *parkingLane) {
			l.noBackground = true
			l.preload("b")
			l.settle()
			l.wait(time.Hour)
			l.preload("c")
		},
			"preload:b/70 evict:b", "a=30 slots=2 no_preload"},
		"failures back off": {nil, func(l *parkingLane) {
			for range 3 {
				l.preload("none")
				l.settle()
				l.wait(modelset.PreloadPause)
			}
		}, "preload:none/70 evict:none preload:none/70 evict:none", "a=30 slots=2"},
		"preload hangs": {nil, func(l *parkingLane) { l.preload("b"); l.deliver(ioQueue); l.wait(time.Minute) },
			"preload:b/70 evict:b", "a=30 slots=2 no_preload"},
	})
}

func TestParking_ProtectsTheLane(t *testing.T) {
	b := []string{"b"}
	discarded := fmt.Errorf("%w: damaged", ErrPinUnusable)
	runParkingCases(t, map[string]parkingCase{
		"a parked copy is damaged":   {b, func(l *parkingLane) { l.apply(ModelDiscarded{1, discarded}) }, "evict:a", "b=30 slots=2"},
		"the active copy is damaged": {b, func(l *parkingLane) { l.apply(ModelDiscarded{2, discarded}) }, "Error/" + nodeErrorClass(discarded) + " end", ""},
		"memory pressure evicts no more than needed": {[]string{"b", "c"}, func(l *parkingLane) { l.apply(MemorySampled{-10}, MemorySampled{-10}) },
			"evict:a", "c=30 b=30 slots=2 no_preload"},
		"memory pressure abandons a preload": {nil, func(l *parkingLane) { l.preload("b"); l.deliver(ioQueue); l.apply(MemorySampled{-1}) },
			"preload:b/70 evict:b", "a=30 slots=2 no_preload"},
		"headroom limits a preload": {nil, func(l *parkingLane) { l.apply(MemorySampled{35}); l.preload("b") }, "preload:b/35", ""},
		"a new model does not count as a leak": {nil, func(l *parkingLane) {
			l.run("a")(1 << 30)
			l.switchTo("b")
			l.run("b")(4 << 30)
			l.switchTo("a")
			l.run("a")(4 << 30)
		},
			"run:a load:b/70 wake:b Loaded:b run:b wake:a Woken:a run:a", ""},
		"a leak is found across switches": {nil, func(l *parkingLane) {
			l.run("a")(1 << 30)
			l.switchTo("b")
			l.run("b")(1 << 30)
			l.switchTo("a")
			l.run("a")(2 << 30)
		},
			"run:a load:b/70 wake:b Loaded:b run:b wake:a Woken:a run:a end", ""},
	})
}

func TestParking_Startup(t *testing.T) {
	parks := runner.Hello{Parking: true}
	declines := runner.Hello{}
	for name, c := range map[string]struct {
		model  string
		events []Event
		want   string
	}{
		"accepted":                   {"a", []Event{RankMessage{0, parks}, RankMessage{1, parks}}, "load:a/100 wake:a Ready:a"},
		"declined":                   {"a", []Event{RankMessage{0, declines}, RankMessage{1, declines}, readyA, readyB}, "Ready:"},
		"mixed":                      {"a", []Event{RankMessage{0, declines}, RankMessage{1, parks}}, "end"},
		"not offered":                {"", []Event{RankMessage{0, parks}}, "end"},
		"ready without a wake order": {"a", []Event{RankMessage{0, parks}, readyA}, "end"},
		"too large":                  {"huge", []Event{RankMessage{0, parks}, RankMessage{1, parks}}, "load:huge/100 evict:huge load:huge/0 wake:huge Ready:huge"},
	} {
		l := newParkingLane(t)
		l.admit(c.model)
		l.apply(c.events...)
		l.settle()
		if got := strings.Join(l.trace, " "); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestParking_FirstLoadFailsAsWithoutParking(t *testing.T) {
	parks, plain := newParkingLane(t), newParkingLane(t)
	parks.start("none")
	plain.admit("none")
	plain.apply(RankMessage{0, runner.Failure{Error: runner.Error{Class: runner.ClassBadModel, Message: "no such model"}}})
	parks.apply(ProcessesGone{})
	plain.apply(ProcessesGone{})
	if got, want := fmt.Sprint(parks.reports), fmt.Sprint(plain.reports); got != want || len(plain.reports) != 1 {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestParking_Replay(t *testing.T) {
	l := newParkingLane(t)
	l.start("a")
	if len(l.reports) != 2 || l.reports[0].GetParking() == nil {
		t.Errorf("Parking does not precede LaneReady: %v", l.reports)
	}
	l.switchTo("b", "none")
	got := l.m.Replay()
	if len(got) != 3 || got[0].GetSwitchFailed() == nil || got[1].GetParking().GetModel() != "b" || got[2].GetReady().GetModel() != "b" {
		t.Errorf("the replay is %v", got)
	}
}

func TestParking_PrefetchNeedsTheActiveModel(t *testing.T) {
	l := newParkingLane(t)
	l.start("a")
	prefetch := func(model string) Action {
		o := orderOf(5, nil)
		o.Order.Order = &linkpb.KeeperOrder_Prefetch{Prefetch: l.runFor(model)}
		return l.m.Apply(l.now, o)[0]
	}
	if refused, _ := prefetch("b").(Report); refused.GetPrefetched().GetError() == "" {
		t.Errorf("prefetch for an inactive model: got %v, want an error", refused)
	}
	l.switchTo("b")
	if started, _ := prefetch("b").(Prefetch); started.Model != "b" {
		t.Errorf("prefetch after the switch: got %v, want it to start for model b", started)
	}
}
