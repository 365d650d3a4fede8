package gang

import (
	"slices"
	"testing"
)

func TestWork_OfAnAttempt(t *testing.T) {
	for name, c := range map[string]struct {
		record Record
		want   int64 // the overlap with the first 100 ms
	}{
		"launching":          {Record{State: Launching, Attempt: 2}, 0},
		"running":            {Record{State: Running, Attempt: 2, Times: Times{Started: 10}}, 90},
		"restoring":          {Record{State: Running, Attempt: 2, Times: Times{Started: 10, Restoring: true}}, 0},
		"restored":           {Record{State: Running, Attempt: 2, Times: Times{Started: 10, Restored: 30}}, 70},
		"ended":              {Record{State: Queued, Attempt: 2, Attempts: []Attempt{{N: 2, Started: 10, Restored: 30, Ended: 50}}}, 20},
		"ended before start": {Record{State: Running, Attempt: 3, Attempts: []Attempt{{N: 2, Ended: 50}}, Times: Times{Started: 60}}, 0},
	} {
		if work, known := c.record.Work(2); !known || work.Overlap(0, 100) != c.want {
			t.Errorf("%s: the work is %+v (known: %t), want %d ms", name, work, known, c.want)
		}
	}
	if _, known := (&Record{State: Running, Attempt: 12}).Work(2); known {
		t.Error("the work of an attempt that the record has dropped is known")
	}
}

func TestLosses_BeginAtTheLastCheckpoint(t *testing.T) {
	for name, c := range map[string]struct {
		saved []Saved
		times Times
		want  []Loss
	}{
		"no checkpoint":             {want: []Loss{{3, Work{10, 50}}}},
		"an earlier attempt's":      {saved: []Saved{{At: 5}}, want: []Loss{{3, Work{10, 50}}}},
		"its own":                   {saved: []Saved{{At: 40}}, want: []Loss{{3, Work{40, 50}}}},
		"saved as it ended":         {saved: []Saved{{At: 50}}},
		"a member left early":       {times: Times{ReleasedGPUs: 1, Released: 20}, want: []Loss{{2, Work{10, 50}}, {1, Work{10, 20}}}},
		"it left before checkpoint": {saved: []Saved{{At: 40}}, times: Times{ReleasedGPUs: 1, Released: 20}, want: []Loss{{2, Work{40, 50}}}},
	} {
		r := Record{
			State: Preempting, Attempt: 2, Members: Placement{{GPUs: []int{0, 1}}, {GPUs: []int{0}}},
			Attempts: []Attempt{{N: 2, Started: 10, Ended: 50}}, Saved: c.saved, Times: c.times,
		}
		if got := r.Losses(); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
