package rankhealth

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/node/runner"
)

var t0 = time.Unix(1_800_000_000, 0)

// runSteps simulates 40 steps of a gang, each of which takes stepTime. mutate changes each rank's reports. It returns
// the first finding, and the step during which that finding was made.
func runSteps(ranks int, stepTime time.Duration, mutate func(rank int, s *Step)) (Finding, int) {
	w := New(ranks, t0)
	now := t0
	w.RecordStage(now, stageDenoise)
	for i := 1; i <= 40; i++ {
		now = now.Add(stepTime)
		for r := range ranks {
			s := Step{I: i, Millis: float64(stepTime.Milliseconds()), CRC: uint32(i)}
			mutate(r, &s)
			if f := w.RecordSteps(now, r, 40, s); f.Kind != Nothing {
				return f, i
			}
		}
	}
	return Finding{}, 0
}

func TestWatch_FindsCorruptAndSlowRanks(t *testing.T) {
	for _, c := range []struct {
		name   string
		ranks  int
		mutate func(rank int, s *Step)
		kind   Kind
		blame  []int
		step   int // the step that the finding is about
		found  int // the step during which the finding is made
		says   string
	}{
		{"healthy ranks", 4, func(int, *Step) {}, Nothing, nil, 0, 0, ""},
		{"NaN starts on one rank and spreads", 4, func(r int, s *Step) { s.NotFinite = r == 2 && s.I == 5 || s.I > 5 }, Corrupt, []int{2}, 5, 5, "rank 2"},
		{"NaN on all ranks in the same step", 4, func(r int, s *Step) { s.NotFinite = s.I >= 5 }, Corrupt, nil, 5, 5, "4 of 4 ranks"},
		{"NaN in a gang of one rank", 1, func(r int, s *Step) { s.NotFinite = s.I >= 5 }, Corrupt, nil, 5, 5, "1 of 1 ranks"},
		{"one rank has a different checksum", 4, func(r int, s *Step) { s.CRC ^= oneIf(r == 3 && s.I >= 7) }, Corrupt, []int{3}, 7, 7, "rank 3"},
		{"two ranks have distinct wrong checksums", 8, func(r int, s *Step) { s.CRC ^= oneIf(r < 2) * uint32(r+1) }, Corrupt, []int{0, 1}, 1, 1, "ranks 0, 1"},
		{"two ranks have the same wrong checksum", 8, func(r int, s *Step) { s.CRC ^= oneIf(r < 2) }, Corrupt, nil, 1, 1, "8 ranks"},
		{"all checksums differ", 4, func(r int, s *Step) { s.CRC = uint32(r) }, Corrupt, nil, 1, 1, "4 ranks"},
		{"two ranks disagree", 2, func(r int, s *Step) { s.CRC ^= oneIf(r == 1 && s.I == 9) }, Corrupt, []int{0, 1}, 9, 9, "ranks 0 and 1"},
		{"one rank is slower", 4, func(r int, s *Step) { s.Millis *= 1 + float64(oneIf(r == 1 && s.I > 3)) }, Slow, []int{1}, 13, 13, "200ms"},
		{"one of two ranks is slower", 2, func(r int, s *Step) { s.Millis *= 1 + float64(oneIf(r == 0)) }, Slow, []int{0}, 10, 10, "200ms"},
		{"one rank is occasionally slower", 4, func(r int, s *Step) { s.Millis *= 1 + 9*float64(oneIf(r == 1 && s.I%8 > 0)) }, Nothing, nil, 0, 0, ""},
		{"one rank is slightly slower", 4, func(r int, s *Step) { s.Millis *= 1 + 0.3*float64(oneIf(r == 1)) }, Nothing, nil, 0, 0, ""},
		{"all ranks are equally slow", 4, func(r int, s *Step) { s.Millis *= 5 }, Nothing, nil, 0, 0, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			f, found := runSteps(c.ranks, 200*time.Millisecond, c.mutate)
			if f.Kind != c.kind || !slices.Equal(f.Ranks, c.blame) || f.Step != c.step || found != c.found || !strings.Contains(f.Why, c.says) {
				t.Errorf("unexpected finding in step %d: %+v", found, f)
			}
		})
	}
}

func oneIf(is bool) uint32 {
	if is {
		return 1
	}
	return 0
}

// Keepers batch reports, and one rank's can arrive seconds after another's. The watch must still find the first bad step.
func TestWatch_BatchedReports(t *testing.T) {
	w := New(3, t0)
	now := t0.Add(time.Second)
	report := func(rank, from, to int) Finding {
		var steps []Step
		for i := from; i <= to; i++ {
			steps = append(steps, Step{I: i, NotFinite: i > 6 || i == 6 && rank == 1})
		}
		now = now.Add(time.Second)
		return w.RecordSteps(now, rank, 40, steps...)
	}
	for _, early := range [][3]int{{0, 1, 9}, {2, 1, 8}, {1, 1, 4}} {
		if f := report(early[0], early[1], early[2]); f.Kind != Nothing {
			t.Errorf("after the report (rank, first step, last step) %v: got %+v, want no finding", early, f)
		}
	}
	if f := report(1, 5, 9); f.Kind != Corrupt || f.Step != 6 || !slices.Equal(f.Ranks, []int{1}) {
		t.Errorf("got %+v, want rank 1 corrupt at step 6", f)
	}
}

// A lost report, as during a failover, delays nothing: the next step is evaluated before its state can be saved.
func TestWatch_LostReport(t *testing.T) {
	w := New(2, t0)
	for i := 1; i <= 40; i++ {
		f := w.RecordSteps(t0, 0, 40, Step{I: i})
		if i != 5 && f.Kind == Nothing {
			f = w.RecordSteps(t0, 1, 40, Step{I: i, NotFinite: i > 5})
		}
		if f.Kind != Nothing {
			if f.Step != 6 || i != 6 {
				t.Errorf("unexpected finding in step %d: %+v", i, f)
			}
			return
		}
	}
	t.Error("got no finding, want wrong results")
}

// If a rank has several GPUs, fewer ranks report than the gang has GPUs.
func TestWatch_FewerRanksThanGPUs(t *testing.T) {
	w := New(16, t0)
	now := t0
	for i := 1; i <= 40; i++ {
		now = now.Add(time.Second)
		f := w.RecordSteps(now, 0, 40, Step{I: i})
		if f.Kind == Nothing {
			f = w.RecordSteps(now, 1, 40, Step{I: i, NotFinite: i > 1})
		}
		if f.Kind != Nothing {
			if f.Step != 2 || !slices.Equal(f.Ranks, []int{1}) || i != 6 {
				t.Errorf("unexpected finding in step %d: %+v", i, f)
			}
			return
		}
	}
	t.Error("got no finding, want wrong results")
}

// waitForFinding advances time without any reports until there is a finding, and returns how long that took.
func waitForFinding(w *Watch, now time.Time, busy Busy) (time.Duration, Finding) {
	for d := time.Duration(0); d < time.Hour; d += time.Second {
		if f := w.CheckSilence(now.Add(d), busy); f.Kind != Nothing {
			return d, f
		}
	}
	return 0, Finding{}
}

func TestSilence_DefaultTimeouts(t *testing.T) {
	for _, c := range []struct {
		name  string
		stage string
		steps int // the number of completed steps, out of 10
		pace  time.Duration
		busy  Busy
		after time.Duration // when the hang is found; zero means never
	}{
		{"a program that reports nothing", "", 0, 0, Free, 0},
		{"an unknown stage", "train", 0, 0, Free, 0},
		{"the load stage", stageLoad, 0, 0, Free, defaultStartTimeout},
		{"the first step", stageDenoise, 0, 0, Free, defaultStartTimeout},
		{"the second step", stageDenoise, 1, time.Minute, Free, defaultStartTimeout},
		{"quick steps", stageDenoise, 5, 50 * time.Millisecond, Free, minDefaultStepTimeout},
		{"slow steps", stageDenoise, 5, 2 * time.Minute, Free, 20 * time.Minute},
		{"while the ranks save", stageDenoise, 5, 50 * time.Millisecond, Saving, minDefaultStepTimeout + saveAllowance},
		{"while the ranks wait for an order", stageDenoise, 5, 50 * time.Millisecond, Held, 0},
		{"after the last step", stageDenoise, 10, 50 * time.Millisecond, Free, defaultFinishTimeout},
		{"the decode stage", stageDecode, 10, 50 * time.Millisecond, Free, defaultFinishTimeout},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := New(1, t0)
			now := t0
			for i := 1; i <= c.steps; i++ {
				for end := now.Add(c.pace); now.Before(end); now = now.Add(min(time.Second, end.Sub(now))) {
					w.CheckSilence(now, Free)
				}
				w.RecordSteps(now, 0, 10, Step{I: i})
			}
			w.RecordStage(now, c.stage)
			w.CheckSilence(now, Free)
			after, f := waitForFinding(w, now, c.busy)
			if after.Truncate(2*time.Second) != c.after || (f.Kind == Hang) != (c.after > 0) || f.Kind == Hang && f.Step != c.steps {
				t.Errorf("unexpected finding after %s: %+v", after, f)
			}
		})
	}
}

func TestWatch_HangBlamesLaggingRank(t *testing.T) {
	w := New(4, t0)
	now := t0
	for i := 1; i <= 6; i++ {
		now = now.Add(time.Second)
		for r := range 4 {
			if r != 2 || i < 6 {
				w.RecordSteps(now, r, 40, Step{I: i})
			}
		}
		w.CheckSilence(now, Free)
	}
	_, f := waitForFinding(w, now, Free)
	if want := "10m1s"; f.Kind != Hang || f.Step != 6 || !strings.Contains(f.Why, want) || !slices.Equal(f.Ranks, []int{2}) {
		t.Errorf("got %+v, want a hang after step 6 that blames rank 2", f)
	}
}

// A period without checks does not count as silence.
func TestWatch_IgnoresGapsBetweenChecks(t *testing.T) {
	w := New(1, t0)
	now := t0
	for i := 1; i <= 6; i++ {
		now = now.Add(time.Second)
		w.RecordSteps(now, 0, 40, Step{I: i})
		w.CheckSilence(now, Free)
	}
	now = now.Add(time.Hour)
	if f := w.CheckSilence(now, Free); f.Kind != Nothing {
		t.Errorf("got %+v after a gap between checks, want no finding", f)
	}
	if after, _ := waitForFinding(w, now, Free); after < minDefaultStepTimeout-maxCheckGap || after > minDefaultStepTimeout+maxCheckGap {
		t.Errorf("the hang was found %s after the gap, want about minDefaultStepTimeout", after)
	}
}

// On a busy machine, steps of 50 ms occasionally take 2 s on any rank. That is neither a hang nor a straggler.
func TestWatch_ToleratesJitter(t *testing.T) {
	for seed := range uint64(50) {
		rng := rand.New(rand.NewPCG(seed, 1))
		const ranks, steps = 16, 2000
		w := New(ranks, t0)
		now := t0
		for i := 1; i <= steps; i++ {
			var own [ranks]float64
			for r := range own {
				own[r] = 50 + 20*rng.ExpFloat64()
				if rng.IntN(20) == 0 {
					own[r] += 2000 * rng.Float64()
				}
			}
			now = now.Add(time.Duration(slices.Max(own[:])) * time.Millisecond)
			for r := range ranks {
				if f := w.RecordSteps(now, r, steps, Step{I: i, Millis: own[r], CRC: 7}); f.Kind != Nothing {
					t.Fatalf("seed %d, step %d: got %+v, want no finding", seed, i, f)
				}
			}
			if f := w.CheckSilence(now, Free); f.Kind != Nothing {
				t.Fatalf("seed %d, step %d: got %+v, want no finding", seed, i, f)
			}
		}
	}
}

// A runner that sends bogus reports can only cause a bounded amount of memory and work.
func TestWatch_BoundsBogusReports(t *testing.T) {
	w := New(2, t0)
	const totalSteps = 1 << 40
	for i := 1; i <= 100_000; i++ {
		w.RecordSteps(t0, 0, totalSteps, Step{I: i})
	}
	w.RecordSteps(t0, 0, totalSteps, Step{I: totalSteps})
	w.RecordSteps(t0, 1, totalSteps, Step{I: 3})
	if len(w.openSteps) > maxOpenSteps+1 {
		t.Errorf("%d steps are kept open, want at most maxOpenSteps+1", len(w.openSteps))
	}
	if got := formatRanks([]int{1, 2, 3, 4, 5, 6, 7, 8, 9, 10}); got != "ranks 1, 2, 3, 4, 5, 6, 7, 8 and 2 more" {
		t.Error(fmt.Sprint(got))
	}
}

// This package does not import the protocol, so its stage names are copies that must match.
func TestStages_MatchRunnerProtocol(t *testing.T) {
	for ours, theirs := range map[string]string{
		stageLoad: runner.StageLoad, stageEncodeText: runner.StageEncodeText, stageDenoise: runner.StageDenoise,
		stageDecode: runner.StageDecode, stageWrite: runner.StageWrite,
	} {
		if ours != theirs {
			t.Errorf("stage name %q differs from the protocol's %q", ours, theirs)
		}
	}
}
