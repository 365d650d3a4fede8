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

// The stages of a run that have their own timeouts. Programs may report other stages too.
const (
	stageLoad       = "load"
	stageEncodeText = "encode_text"
	stageDenoise    = "denoise"
	stageDecode     = "decode"
	stageWrite      = "write"
)

// Step is a rank's report of a completed step.
type Step struct {
	// I is the step's number, starting at 1.
	I int
	// Millis is the rank's compute time for the step. It excludes waits for peers, if the rank can measure them.
	Millis float64
	// CRC is a checksum of the state that must be equal on all ranks.
	CRC uint32
	// NotFinite is true if the rank's results contain NaN or infinity after the step.
	NotFinite bool
}

// Kind is the type of a finding.
type Kind int

// The kinds of findings. Nothing means that there is no finding.
const (
	Nothing Kind = iota
	// Hang means that no rank has made progress within the timeout.
	Hang
	// Slow means that a rank is consistently slower than its peers.
	Slow
	// Corrupt means that the results are wrong from some step on.
	Corrupt
)

// Finding describes a hang, a straggler or wrong results. The zero value means that nothing was found.
type Finding struct {
	Kind Kind
	// Step is the last completed step. For Corrupt, it is the first wrong step.
	Step int
	// Ranks are the ranks to blame, or empty if none stands out. For Corrupt, two ranks can also mean that one of the
	// two is wrong, but it is unknown which.
	Ranks []int
	// Lost is the time that a slow rank adds to each step.
	Lost time.Duration
	// Why describes the finding in one sentence.
	Why string
}

// Busy is a reason why ranks may legitimately be making no progress.
type Busy int

const (
	// Free means that there is no such reason.
	Free Busy = iota
	// Saving means that the ranks are saving the state of a completed step.
	Saving
	// Held means that the ranks are waiting for an order to continue, or that their reports cannot reach the leader.
	Held
)

// Watch holds the progress of one attempt's ranks, and the step reports that are not evaluated yet. It evaluates each
// step at most once, in step order.
type Watch struct {
	// Timeouts override the defaults. A zero field keeps its default.
	Timeouts gang.HangTimeouts

	maxRanks int // the maximum number of ranks; there are fewer if each has several GPUs
	ranks    map[int]*rank

	firstReportAt  time.Time // when the first step was reported
	lastProgressAt time.Time // when the last sign of progress arrived
	saveProgressAt time.Time // when a checkpoint last made progress
	checkedAt      time.Time
	stage          string
	// fastestStep is the most steps that any rank has completed, and totalSteps is the run's total.
	fastestStep, totalSteps int
	stepTimes               stepTimes

	openSteps []tally // sorted by step
	// lastEvaluated is the last step that was evaluated or skipped.
	lastEvaluated int
	corrupt       bool // wrong results were found; they are reported only once
	// firstNotFinite is the first step after which a rank reported NaN or infinity, or 0.
	firstNotFinite int
}

// rank is the state of a rank that has reported a step.
type rank struct {
	done int
	// slowStreak counts the consecutive steps in which the rank was slower than its peers, and totalDelay is its
	// delay over those steps.
	slowStreak int
	totalDelay time.Duration
}

// New returns a Watch for an attempt that starts now, with at most maxRanks ranks.
func New(maxRanks int, now time.Time) *Watch {
	return &Watch{maxRanks: maxRanks, ranks: make(map[int]*rank), lastProgressAt: now, checkedAt: now}
}

// RecordStage records the start of a stage of the run.
func (w *Watch) RecordStage(now time.Time, stage string) {
	if stage != w.stage {
		w.stage = stage
		w.lastProgressAt = now
	}
}

// RecordSteps records the steps that a rank has completed since its last report, oldest first. It returns the result of
// comparing them with the other ranks' steps.
func (w *Watch) RecordSteps(now time.Time, rankNumber, totalSteps int, steps ...Step) Finding {
	r := w.ranks[rankNumber]
	if r == nil {
		r = &rank{}
		w.ranks[rankNumber] = r
	}
	for _, s := range steps {
		if s.I <= r.done || s.I > totalSteps {
			continue
		}
		if w.firstReportAt.IsZero() {
			w.firstReportAt = now
			w.lastEvaluated = s.I - 1
		}
		r.done = s.I
		if s.NotFinite && (w.firstNotFinite == 0 || s.I < w.firstNotFinite) {
			w.firstNotFinite = s.I
		}
		w.addReport(rankNumber, s)
	}
	if r.done > w.fastestStep {
		if w.fastestStep > 0 {
			w.stepTimes.add(now.Sub(w.lastProgressAt) / time.Duration(r.done-w.fastestStep))
		}
		w.fastestStep = r.done
		w.totalSteps = totalSteps
		w.lastProgressAt = now
	}
	return w.compare(now)
}

// SaveProgressed records that checkpoint data is being transferred, which the ranks may be waiting for.
func (w *Watch) SaveProgressed(now time.Time) { w.saveProgressAt = now }

// RecordActivity records a sign of life from a program that reports no steps.
func (w *Watch) RecordActivity(now time.Time) { w.lastProgressAt = now }

// silentFor returns the time since the last sign of life. It must be called regularly, because it does not count a
// gap of more than maxCheckGap between two calls.
func (w *Watch) silentFor(now time.Time, busy Busy) time.Duration {
	if gap := now.Sub(w.checkedAt); gap > maxCheckGap {
		w.lastProgressAt = w.lastProgressAt.Add(gap)
		if w.lastProgressAt.After(now) {
			w.lastProgressAt = now
		}
	}
	w.checkedAt = now
	if busy == Held {
		w.lastProgressAt = now
	}
	return min(now.Sub(w.lastProgressAt), now.Sub(w.saveProgressAt))
}

// CheckInactivity is like CheckSilence, for a program that reports no steps. ran is the program's run time so far.
func (w *Watch) CheckInactivity(now time.Time, ran time.Duration, busy Busy) Finding {
	quiet := w.silentFor(now, busy)
	if ran <= w.Timeouts.Start || quiet <= w.Timeouts.Step+gang.ActivityInterval {
		return Finding{}
	}
	return Finding{Kind: Hang, Why: fmt.Sprintf("no output or checkpoint write from any rank for %s (step_timeout)", w.Timeouts.Step)}
}

// CheckSilence returns a Hang finding if no rank has made progress for too long.
func (w *Watch) CheckSilence(now time.Time, busy Busy) Finding {
	quiet := w.silentFor(now, busy)
	if quiet <= w.shortestTimeout() {
		return Finding{} // skip computing the exact timeout, which is expensive and cannot be shorter
	}
	limit, setting := w.timeout()
	if limit == 0 || quiet <= limit || busy == Saving && quiet <= limit+saveAllowance {
		return Finding{}
	}
	f := Finding{Kind: Hang, Step: w.fastestStep, Ranks: w.laggingRanks()}
	position := "before the first step"
	if w.fastestStep > 0 {
		position = fmt.Sprintf("after step %d of %d", w.fastestStep, w.totalSteps)
	}
	f.Why = fmt.Sprintf("no progress from any rank for %s %s; the limit is %s (%s)", quiet.Round(time.Second), position, limit.Round(time.Second), setting)
	if len(f.Ranks) > 0 {
		f.Why += fmt.Sprintf("; lagging: %s", formatRanks(f.Ranks))
	}
	return f
}

func (w *Watch) shortestTimeout() time.Duration {
	return min(cmp.Or(w.Timeouts.Start, defaultStartTimeout), cmp.Or(w.Timeouts.Step, minDefaultStepTimeout), cmp.Or(w.Timeouts.Finish, defaultFinishTimeout))
}

// EarliestHang returns a time before which CheckSilence and CheckInactivity find nothing. It is zero for a program
// that has reported nothing and has no step timeout.
func (w *Watch) EarliestHang() time.Time {
	if w.fastestStep == 0 && w.stage == "" && w.Timeouts.Step == 0 {
		return time.Time{}
	}
	return w.lastProgressAt.Add(w.shortestTimeout())
}

// NotFiniteSince returns the first step after which a rank reported NaN or infinity, or 0.
func (w *Watch) NotFiniteSince() int { return w.firstNotFinite }

// CanDetectHang reports whether CheckSilence would find a hang if the ranks reported nothing more.
func (w *Watch) CanDetectHang() bool {
	limit, _ := w.timeout()
	return limit > 0
}

// timeout returns how long the gang may be silent in its current phase, and the name of the setting that controls it.
// It returns 0, for no limit, if the gang has reported no step and no known stage, because it may be a program that
// never reports anything.
func (w *Watch) timeout() (limit time.Duration, setting string) {
	switch {
	case w.stage == stageDecode || w.stage == stageWrite || w.fastestStep > 0 && w.fastestStep == w.totalSteps:
		return cmp.Or(w.Timeouts.Finish, max(defaultFinishTimeout, w.Timeouts.Step)), "finish_timeout"
	case w.fastestStep > 0 && w.stepTimes.known():
		return cmp.Or(w.Timeouts.Step, w.stepTimes.timeout()), "step_timeout"
	case w.fastestStep > 0 || w.stage == stageLoad || w.stage == stageEncodeText || w.stage == stageDenoise:
		return cmp.Or(w.Timeouts.Start, max(defaultStartTimeout, w.Timeouts.Step)), "start_timeout"
	}
	return 0, ""
}

// laggingRanks returns the ranks that have completed fewer steps than the fastest rank, or nil if they are the majority.
func (w *Watch) laggingRanks() []int {
	var out []int
	for _, number := range slices.Sorted(maps.Keys(w.ranks)) {
		if w.ranks[number].done < w.fastestStep {
			out = append(out, number)
		}
	}
	if 2*len(out) > len(w.ranks) {
		return nil
	}
	return out
}

// formatRanks formats a list of ranks for a message.
func formatRanks(ranks []int) string {
	const maxNamed = 8
	if len(ranks) == 1 {
		return fmt.Sprintf("rank %d", ranks[0])
	}
	words := make([]string, 0, maxNamed)
	for _, r := range ranks[:min(len(ranks), maxNamed)] {
		words = append(words, strconv.Itoa(r))
	}
	text := "ranks " + strings.Join(words, ", ")
	if more := len(ranks) - maxNamed; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}
