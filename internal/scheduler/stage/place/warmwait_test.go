package place_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	. "github.com/gangd/gangd/internal/sim/scenariotest"
)

const (
	clip = 3 * time.Second
	// batchAt is when every batch begins to arrive.
	batchAt = 10 * time.Minute
	ofClip  = `model = "clip"`
)

// batch describes identical clips on an otherwise idle cluster.
type batch struct {
	nodes, clips, gpus int
	load, every        time.Duration
	// warm has one entry for each lane that has the model or is loading it: the time from batchAt until it is free.
	warm []time.Duration
}

// scenario returns the cluster and its warm lanes, without the clips. A lane is still loading at batchAt if it stays
// busy for longer than a clip.
func (b batch) scenario(attributes ...string) *Scenario {
	s := OnNodes(b.nodes)
	s.Block("model clip", "load = %q", b.load)
	for i, busy := range b.warm {
		name := fmt.Sprint("warm", i)
		switch {
		case busy > clip:
			s.Gang(name, "a", b.gpus, batchAt+busy-b.load-clip, clip, append(attributes, ofClip)...)
		case busy > 0:
			s.Gang(name, "a", b.gpus, 0, batchAt+busy-b.load, append(attributes, ofClip)...)
		default: // The long estimate keeps the gang that is to open another lane from waiting for this one.
			s.Gang(name, "a", b.gpus, 0, batchAt-b.load, append(attributes, ofClip, Estimate(time.Hour))...)
		}
	}
	return s
}

// makespan returns how long the batch takes if it opens the given number of lanes when its first clip arrives.
func (b batch) makespan(opened int) (end time.Duration) {
	free := append(slices.Repeat([]time.Duration{b.load}, opened), b.warm...)
	for i := range b.clips {
		first := slices.Index(free, slices.Min(free))
		free[first] = max(free[first], time.Duration(i)*b.every) + clip
		end = max(end, free[first])
	}
	return end
}

// best tries every number of new lanes. It returns the shortest makespan, and the fewest lanes that achieve it.
func (b batch) best() (shortest time.Duration, fewest int) {
	shortest = Day
	for opened := b.nodes*8/b.gpus - len(b.warm); opened >= 0 && opened+len(b.warm) > 0; opened-- {
		if end := b.makespan(opened); end <= shortest {
			shortest = end
			fewest = opened
		}
	}
	return shortest, fewest
}

// overflow counts the clips that the warm lanes cannot start within one load time of the batch's beginning.
func (b batch) overflow() int {
	clips := b.clips
	for _, busy := range b.warm {
		clips -= int((b.load + clip - busy) / clip)
	}
	return max(0, clips)
}

// outcome returns the makespan of the gangs that arrived from batchAt on, and how many of them loaded the model.
func outcome(h *History) (makespan time.Duration, loads int) {
	for _, a := range h.Attempts {
		if a.Gang.At < batchAt {
			continue
		}
		makespan = max(makespan, a.To-batchAt)
		if a.Warm == 0 {
			loads++
		}
	}
	return makespan, loads
}

// check compares a batch's outcome with the best possible one. A scheduler cannot foresee arrivals, so it may open
// its lanes as late as the last clip arrives.
func (b batch) check(t *testing.T, h *History) {
	t.Helper()
	makespan, loads := outcome(h)
	shortest, fewest := b.best()
	t.Logf("makespan %s with %d loads; the best is %s with %d", makespan, loads, shortest, fewest)
	if limit := shortest + time.Duration(b.clips-1)*b.every; makespan > limit {
		t.Errorf("the batch took %s, want at most %s", makespan, limit)
	}
	if loads > b.overflow() {
		t.Errorf("%d clips loaded the model, but the warm lanes were too late for only %d", loads, b.overflow())
	}
}

func TestBatch_OpensOnlyLanesThatShortenIt(t *testing.T) {
	const s = time.Second
	for _, size := range []batch{
		{nodes: 2, clips: 12, gpus: 1}, {nodes: 2, clips: 17, gpus: 1}, {nodes: 2, clips: 100, gpus: 1}, {nodes: 16, clips: 100, gpus: 1},
		{nodes: 4, clips: 24, gpus: 4}, {nodes: 12, clips: 24, gpus: 16},
	} {
		for _, load := range []time.Duration{7 * s, 46 * s, 180 * s} {
			for _, warm := range [][]time.Duration{nil, {0}, {2 * s}, {load - s}, {0, load - 2*s}, {0, s, 2 * s}} {
				for _, every := range []time.Duration{0, 50 * time.Millisecond} {
					b := batch{size.nodes, size.clips, size.gpus, load, every, warm}
					t.Run(fmt.Sprint(size.nodes, size.clips, size.gpus, load, every, warm), func(t *testing.T) {
						scenario := b.scenario()
						scenario.Gang("clip", "a", b.gpus, batchAt, clip, ofClip, Series(b.clips, b.every))
						b.check(t, scenario.Run(t, Day))
					})
				}
			}
		}
	}
}

func TestBatch_LargeOneFansOutAtOnce(t *testing.T) {
	b := batch{nodes: 4, clips: 1000, gpus: 1, load: 46 * time.Second, warm: []time.Duration{0}}
	s := b.scenario()
	s.Gang("clip", "a", 1, batchAt, clip, ofClip, Series(b.clips, 0))
	h := s.Run(t, Day)
	b.check(t, h)
	h.Holds("a", batchAt, 32)
}

// Gangs that can share lanes form one batch, whoever submits them and in whichever tier.
func TestBatch_SharesLanes(t *testing.T) {
	const shared = `reuse = "any"`
	for name, second := range map[string]struct{ tenant, attribute string }{
		"two tenants":        {"b", ""},
		"a higher tier":      {"a", Interactive},
		"a lower tier":       {"a", Background},
		"another constraint": {"a", OnH100},
	} {
		for _, clips := range []int{12, 24} {
			t.Run(fmt.Sprint(name, "/", clips), func(t *testing.T) {
				b := batch{nodes: 4, clips: clips, gpus: 1, load: 46 * time.Second, warm: []time.Duration{0}}
				s := b.scenario(shared)
				s.Gang("first", "a", 1, batchAt, clip, ofClip, shared, Series(clips/2, 0))
				s.Gang("second", second.tenant, 1, batchAt, clip, ofClip, shared, second.attribute, Series(clips/2, 0))
				b.check(t, s.Run(t, Day))
			})
		}
	}
}

func TestBatch_DoesNotWaitForLanesOfAnotherVersion(t *testing.T) {
	b := batch{nodes: 2, gpus: 1, load: 46 * time.Second, warm: []time.Duration{0}}
	s := b.scenario()
	s.Gang("current", "a", 1, batchAt, clip, ofClip, Series(12, 0))
	s.Gang("candidate", "a", 1, batchAt, clip, `model = "clip@b184"`, Series(6, 0))
	h := s.Run(t, Day)
	h.AllStartWithin("candidate", 0)
	if _, loads := outcome(h); loads != 6 {
		t.Errorf("%d gangs loaded a model, want only the 6 of the candidate", loads)
	}
}

func TestBatch_OfElasticGangs(t *testing.T) {
	for _, clips := range []int{12, 20, 100} {
		t.Run(fmt.Sprint(clips), func(t *testing.T) {
			b := batch{nodes: 4, clips: clips, gpus: 4, load: 46 * time.Second, warm: []time.Duration{0}}
			s := b.scenario()
			s.Gang("clip", "a", 4, batchAt, clip, ofClip, `elastic = { "1" = "12s", "2" = "6s", "4" = "3s" }`, Series(clips, 0))
			b.check(t, s.Run(t, Day))
		})
	}
}

func TestBatch_WaitsForLanesThatAreReservedForLater(t *testing.T) {
	b := batch{nodes: 2, clips: 12, gpus: 1, load: 46 * time.Second, warm: []time.Duration{0}}
	s := b.scenario()
	s.Gang("long", "b", 1, 0, time.Hour, Pinned)
	s.Gang("wide", "b", 16, batchAt-time.Second, time.Hour)
	s.Gang("clip", "a", 1, batchAt, clip, ofClip, Series(b.clips, 0))
	b.check(t, s.Run(t, Day))
}

func TestBatch_DoesNotPreemptForALoadThatEndsLater(t *testing.T) {
	b := batch{nodes: 1, clips: 12, gpus: 1, load: 46 * time.Second, warm: []time.Duration{0}}
	s := b.scenario()
	s.Gang("training", "b", 1, 0, time.Hour, Background, Series(7, 0))
	s.Gang("clip", "a", 1, batchAt, clip, ofClip, Interactive, Series(b.clips, 0))
	b.check(t, s.Run(t, Day))
}

func TestBatch_LeavesFreeGPUsToLowerTiers(t *testing.T) {
	s := batch{nodes: 2, gpus: 1, load: 46 * time.Second, warm: []time.Duration{0}}.scenario()
	s.Gang("clip", "a", 1, batchAt, clip, ofClip, Series(12, 0))
	s.Gang("training", "b", 8, batchAt+time.Second, time.Hour, Background)
	s.Run(t, Day).StartsWithin("training", 0)
}

// Whatever the clips claim, none waits beside free GPUs for more than two load times.
func TestBatch_WithWrongEstimates(t *testing.T) {
	const load = 46 * time.Second
	for _, c := range []struct {
		estimate    string
		run, within time.Duration
	}{
		{NoEstimate, time.Minute, 0},
		{Estimate(clip), time.Hour, 2 * load},
		{Estimate(time.Millisecond), 900 * time.Millisecond, 2 * load},
	} {
		t.Run(fmt.Sprint(c.estimate, "/", c.run), func(t *testing.T) {
			s := batch{nodes: 16, gpus: 1, load: load, warm: []time.Duration{0}}.scenario()
			s.Gang("clip", "a", 1, batchAt, c.run, ofClip, c.estimate, Series(120, 0))
			s.Run(t, Day).AllStartWithin("clip", c.within)
		})
	}
}

// The first clip shows that the estimates are too low, long before the others have waited in vain.
func TestBatch_OpensLanesOnceAClipOverruns(t *testing.T) {
	const load, run = 46 * time.Second, 15 * time.Second
	s := batch{nodes: 2, gpus: 1, load: load, warm: []time.Duration{0}}.scenario()
	s.Gang("clip", "a", 1, batchAt, run, ofClip, Estimate(clip), Series(12, 0))
	if makespan, _ := outcome(s.Run(t, Day)); makespan > 2*load+run {
		t.Errorf("the batch took %s, want at most %s", makespan, 2*load+run)
	}
}

func TestBatch_OvertakenGangLoadsInTheEnd(t *testing.T) {
	const load = 46 * time.Second
	s := batch{nodes: 2, gpus: 1, load: load, warm: []time.Duration{0}}.scenario()
	s.Gang("burst", "a", 1, batchAt, clip, ofClip, Interactive, Series(2, 0))
	s.Gang("stream", "a", 1, batchAt+clip, clip, ofClip, Interactive, Series(200, clip))
	s.Gang("clip", "a", 1, batchAt, clip, ofClip, Series(8, 0))
	s.Run(t, Day).AllStartWithin("clip", 2*load)
}
