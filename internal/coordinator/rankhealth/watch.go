package rankhealth

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// The stages of a run that have bounds of their own. Programs may have others.
const (
	stageLoad       = "load"
	stageEncodeText = "encode_text"
	stageDenoise    = "denoise"
	stageDecode     = "decode"
	stageWrite      = "write"
)

// Step is what a rank tells of a step that it has completed.
type Step struct {
	// I is its number, from 1.
	I int
	// Millis is how long the rank worked on it, without its waits for peers where it can
	// tell them.
	Millis float64
	// CRC is of what must be equal on all ranks.
	CRC uint32
	// NotFinite: the rank's numbers are not finite after it.
	NotFinite bool
}

// Kind is what a finding is about.
type Kind int

// The kinds; Nothing is that of no finding.
const (
	Nothing Kind = iota
	// Hang: nothing has come for longer than it should take.
	Hang
	// Slow: a rank is slower than its peers, again and again.
	Slow
	// Corrupt: numbers are wrong since a step.
	Corrupt
)

// Finding is what was found.
type Finding struct {
	Kind Kind
	// Step is the last one that was complete, and of what is corrupt the first that was
	// wrong.
	Step int
	// Ranks are to blame; of what is corrupt two are where it is one of them and nobody
	// can tell which. There are none where nobody stands out.
	Ranks []int
	// Lost is what a slow rank costs in each step.
	Lost time.Duration
	// Why is a sentence.
	Why string
}

// Busy is what keeps ranks from going on, beside their steps.
type Busy int

const (
	// Free: nothing does.
	Free Busy = iota
	// Saving: they save the state of a step that they have completed.
	Saving
	// Held: they wait to be told to go on, or cannot be heard.
	Held
)

// Watch follows one attempt.
type Watch struct {
	// Timeouts replace the defaults where they are not zero.
	Timeouts gang.HangTimeouts

	world int // at most so many ranks; fewer where each has more than one GPU
	ranks map[int]*rank

	began  time.Time // when the first step was heard of
	last   time.Time // when something was heard that shows that it goes on
	saved  time.Time // when a checkpoint last made progress
	looked time.Time
	stage  string
	// done and steps: the most steps that a rank has completed, of all.
	done, steps int
	paces       paces

	open []tally // by step
	// settled is the last step that was judged.
	settled int
	corrupt bool // that was found, once
	// notFinite is the first step after which a rank was not; 0 for none.
	notFinite int
}

// rank is one that has told of a step.
type rank struct {
	done int
	// slow counts the steps in a row in which it was slower than its peers, and lost sums
	// what that cost.
	slow int
	lost time.Duration
}

// New watches an attempt of at most world ranks that begins now.
func New(world int, now time.Time) *Watch {
	return &Watch{world: world, ranks: make(map[int]*rank), last: now, looked: now}
}

// Stage takes in that a part of the run begins.
func (w *Watch) Stage(now time.Time, stage string) {
	if stage != w.stage {
		w.stage = stage
		w.last = now
	}
}

// Step takes in the steps that a rank has completed since it last told of any, the
// oldest first; the run has n in all. It returns what comes of comparing them with those
// of the other ranks.
func (w *Watch) Step(now time.Time, number, n int, steps ...Step) Finding {
	r := w.ranks[number]
	if r == nil {
		r = &rank{}
		w.ranks[number] = r
	}
	for _, s := range steps {
		if s.I <= r.done || s.I > n {
			continue
		}
		if w.began.IsZero() {
			w.began = now
			w.settled = s.I - 1
		}
		r.done = s.I
		if s.NotFinite && (w.notFinite == 0 || s.I < w.notFinite) {
			w.notFinite = s.I
		}
		w.count(number, s)
	}
	if r.done > w.done {
		if w.done > 0 {
			w.paces.add(now.Sub(w.last) / time.Duration(r.done-w.done))
		}
		w.done = r.done
		w.steps = n
		w.last = now
	}
	return w.compare(now)
}

// SaveProgressed notes that checkpoint data is moving, which the ranks may be waiting for.
func (w *Watch) SaveProgressed(now time.Time) { w.saved = now }

// Active notes a sign of life from a program that reports no steps.
func (w *Watch) Active(now time.Time) { w.last = now }

// quiet returns the time since the last sign of life. It must be called regularly, and does not
// count longer gaps between calls.
func (w *Watch) quiet(now time.Time, busy Busy) time.Duration {
	if unseen := now.Sub(w.looked); unseen > blink {
		w.last = w.last.Add(unseen)
		if w.last.After(now) {
			w.last = now
		}
	}
	w.looked = now
	if busy == Held {
		w.last = now
	}
	return min(now.Sub(w.last), now.Sub(w.saved))
}

// Inactivity is Silence for a program that reports no steps, and has run for so long.
func (w *Watch) Inactivity(now time.Time, ran time.Duration, busy Busy) Finding {
	quiet := w.quiet(now, busy)
	if ran <= w.Timeouts.Start || quiet <= w.Timeouts.Step+gang.ActivityInterval {
		return Finding{}
	}
	return Finding{Kind: Hang, Why: fmt.Sprintf("no output or checkpoint write from any rank for %s (step_timeout)", w.Timeouts.Step)}
}

// Silence says whether nothing was heard for too long.
func (w *Watch) Silence(now time.Time, busy Busy) Finding {
	quiet := w.quiet(now, busy)
	if quiet <= w.shortestBound() {
		return Finding{} // no bound is shorter, and to find it takes longer
	}
	bound, setting := w.bound()
	if bound == 0 || quiet <= bound || busy == Saving && quiet <= bound+savingMore {
		return Finding{}
	}
	f := Finding{Kind: Hang, Step: w.done, Ranks: w.behind()}
	position := "before the first step"
	if w.done > 0 {
		position = fmt.Sprintf("after step %d of %d", w.done, w.steps)
	}
	f.Why = fmt.Sprintf("no progress from any rank for %s %s; the limit is %s (%s)", quiet.Round(time.Second), position, bound.Round(time.Second), setting)
	if len(f.Ranks) > 0 {
		f.Why += fmt.Sprintf("; lagging: %s", names(f.Ranks))
	}
	return f
}

func (w *Watch) shortestBound() time.Duration {
	return min(cmp.Or(w.Timeouts.Start, startWithin), cmp.Or(w.Timeouts.Step, hangFloor), cmp.Or(w.Timeouts.Finish, finishWithin))
}

// EarliestHang returns a time before which Silence and Inactivity find nothing. It is zero for a program
// that has reported nothing and has no step timeout.
func (w *Watch) EarliestHang() time.Time {
	if w.done == 0 && w.stage == "" && w.Timeouts.Step == 0 {
		return time.Time{}
	}
	return w.last.Add(w.shortestBound())
}

// NotFiniteSince is the first step after which a rank told of numbers that are not
// finite; 0 for none.
func (w *Watch) NotFiniteSince() int { return w.notFinite }

// Bounded reports whether Silence would find a hang if the ranks reported nothing more.
func (w *Watch) Bounded() bool {
	bound, _ := w.bound()
	return bound > 0
}

// bound is how long a gang may be silent at what it does; 0 for ever. One that tells of
// no step and of no stage that is known here is not judged: it may be a program that
// never tells anything.
func (w *Watch) bound() (most time.Duration, setting string) {
	switch {
	case w.stage == stageDecode || w.stage == stageWrite || w.done > 0 && w.done == w.steps:
		return cmp.Or(w.Timeouts.Finish, max(finishWithin, w.Timeouts.Step)), "finish_timeout"
	case w.done > 0 && w.paces.known():
		return cmp.Or(w.Timeouts.Step, w.paces.bound()), "step_timeout"
	case w.done > 0 || w.stage == stageLoad || w.stage == stageEncodeText || w.stage == stageDenoise:
		return cmp.Or(w.Timeouts.Start, max(startWithin, w.Timeouts.Step)), "start_timeout"
	}
	return 0, ""
}

// behind are the ranks that have completed fewer steps than others, if not most have.
func (w *Watch) behind() []int {
	var out []int
	for _, number := range slices.Sorted(maps.Keys(w.ranks)) {
		if w.ranks[number].done < w.done {
			out = append(out, number)
		}
	}
	if 2*len(out) > len(w.ranks) {
		return nil
	}
	return out
}

// names lists ranks, as in a sentence.
func names(ranks []int) string {
	const named = 8
	if len(ranks) == 1 {
		return fmt.Sprintf("rank %d", ranks[0])
	}
	words := make([]string, 0, named)
	for _, r := range ranks[:min(len(ranks), named)] {
		words = append(words, strconv.Itoa(r))
	}
	text := "ranks " + strings.Join(words, ", ")
	if more := len(ranks) - named; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}
