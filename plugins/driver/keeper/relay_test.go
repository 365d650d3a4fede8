package keeper

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

func TestRelay_BatchesStepsWithoutLosingAny(t *testing.T) {
	var sent, all []uint32
	r := newRelay(func(k *linkpb.KeeperReport) {
		sent = append(sent, k.GetStep().GetI())
		for _, p := range k.GetStep().GetPast() {
			all = append(all, p.GetI())
		}
		all = append(all, k.GetStep().GetI())
	})
	now := t0
	for i := uint32(1); i <= 25; i++ {
		r.send(now, &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Step{Step: &linkpb.Step{I: i, N: 25}}})
		now = now.Add(10 * time.Millisecond)
	}
	if got := fmt.Sprint(sent); got != "[1 11 21]" {
		t.Errorf("steps sent: %v, want 1, 11, 21", got)
	}
	if due := r.due(); due != t0.Add(300*time.Millisecond) {
		t.Errorf("the next report is due at %v, want 300 ms after the start", due)
	}
	r.send(now, &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Result{}})
	if got := fmt.Sprint(sent); got != "[1 11 21 25 0]" {
		t.Errorf("sent: %v, want the last step before the result", got)
	}
	for i, step := range all[:25] {
		if step != uint32(i+1) {
			t.Fatalf("reported steps = %v, want 1 to 25 in order", all)
		}
	}
}

// The ranks of a gang finish a step together, so their steps wait briefly for each other.
func TestRelay_CombinesTheStepsOfAllRanks(t *testing.T) {
	var sent []string
	r := newRelay(func(k *linkpb.KeeperReport) {
		if k.GetStep() == nil {
			return
		}
		ranks := fmt.Sprint(k.GetStep().GetRank())
		for _, o := range k.GetStep().GetOthers() {
			ranks += fmt.Sprint(" ", o.GetRank())
		}
		sent = append(sent, ranks)
	})
	now := t0
	sendSteps := func(ranks ...uint32) {
		for _, rank := range ranks {
			r.send(now, &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Step{Step: &linkpb.Step{Rank: rank, I: uint32(now.Sub(t0)/time.Second) + 1}}})
		}
	}
	sendSteps(0, 1, 2) // the relay knows only the first rank at this point
	if due := r.due(); due != now.Add(stepBatchDelay) {
		t.Errorf("the other ranks' steps are due after %s, want stepBatchDelay", due.Sub(now))
	}
	r.flush(now.Add(stepBatchDelay), false)
	now = now.Add(time.Second)
	sendSteps(2, 1, 0)
	now = now.Add(time.Second)
	sendSteps(0, 1)
	r.flush(now.Add(stepBatchDelay), false)
	// When steps are faster than reports, the steps of all ranks are still sent together.
	for range 4 {
		now = now.Add(50 * time.Millisecond)
		sendSteps(0, 1, 2)
		r.flush(now.Add(stepBatchDelay), false)
	}
	// The next gang has other ranks in this lane, so the relay must not wait for the previous gang's ranks.
	r.send(now, &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Ended{Ended: &linkpb.Ended{}}})
	sendSteps(8)
	if got := strings.Join(sent, ", "); got != "0, 1 2, 0 1 2, 0 1, 0 1 2, 0 1 2, 0 1 2, 8" {
		t.Errorf("unexpected ranks in the reports: %s", got)
	}
}

func TestRelay_LimitsStepsPerReport(t *testing.T) {
	var last *linkpb.Step
	r := newRelay(func(k *linkpb.KeeperReport) { last = k.GetStep() })
	for i := uint32(1); i <= 1000; i++ {
		r.send(t0, &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Step{Step: &linkpb.Step{I: i, Crc: i}}})
	}
	r.flush(t0, true)
	if n := len(last.GetPast()); last.GetI() != 1000 || n != maxPastSteps || last.GetPast()[n-1].GetCrc() != 999 {
		t.Errorf("the last report has step %d and %d past steps ending in %v; want step 1000 and maxPastSteps past steps", last.GetI(), n, last.GetPast()[n-1])
	}
}

func TestRelay_ASteadyRunReportsOnceASecond(t *testing.T) {
	const ranks, stepTime = 8, 200 * time.Millisecond
	for name, c := range map[string]struct {
		run  *linkpb.Run
		want int
	}{
		"current agent":  {&linkpb.Run{StepReportMillis: 1000}, 60},
		"released agent": {&linkpb.Run{}, 300},
	} {
		now := t0
		reports := 0
		reported := make(map[uint32]int)
		r := newRelay(func(k *linkpb.KeeperReport) {
			if now.Sub(t0) >= time.Minute {
				reports++
			}
			step := k.GetStep()
			reported[step.Rank] += 1 + len(step.Past)
			for _, other := range step.Others {
				reported[other.Rank] += 1 + len(other.Past)
			}
		})
		r.startRun(now, c.run)
		const steps = 600
		for i := range uint32(steps) {
			for rank := range uint32(ranks) {
				r.send(now, &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Step{Step: &linkpb.Step{Rank: rank, I: i + 1}}})
			}
			r.flush(now.Add(stepBatchDelay), false)
			now = now.Add(stepTime)
		}
		if reports != c.want {
			t.Errorf("%s: %d reports in the second minute, want %d", name, reports, c.want)
		}
		if due := r.due(); due.Sub(now) > 2*time.Second {
			t.Errorf("%s: the last steps before a hang are due %s later", name, due.Sub(now))
		}
		r.flush(now.Add(2*time.Second), false)
		for rank := range uint32(ranks) {
			if reported[rank] != steps {
				t.Errorf("%s: %d steps of rank %d were reported, want %d", name, reported[rank], rank, steps)
			}
		}
	}
}
