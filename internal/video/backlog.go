package video

import (
	"math"
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// maxBacklog is the number of a tenant's videos whose start times are simulated one by one. Later ones are extrapolated.
const maxBacklog = ganginfo.MaxForecastStarts

// never is the end time of a video whose end cannot be forecast.
const never = math.MaxInt64

// lacksGang reports whether the video's gang has not been submitted to the scheduler yet.
func (v *entry) lacksGang() bool {
	return v.rec.State == Queued || v.rec.State == Moderating || v.rec.State == Scheduled && !v.gangExists
}

// reindex puts the video in its tenant's gangless or submitted index. Call it after every change to the video's state
// or to gangExists.
func (v *entry) reindex() {
	t := v.tenant
	seq := v.rec.Seq
	t.gangless.Delete(seq)
	t.submitted.Delete(seq)
	switch {
	case v.lacksGang():
		t.gangless.Set(seq, v)
	case !v.rec.State.Terminal():
		t.submitted.Set(seq, v)
	}
}

func (v *entry) setGangExists(exists bool) {
	if v.gangExists != exists {
		v.gangExists = exists
		v.reindex()
	}
}

// backlog is a copy of a tenant's oldest unfinished videos. submitted and gangless divide them by whether the
// scheduler has their gang.
type backlog struct {
	// limit is how many of the listed videos may be active at the same time, or 0 if unlimited. tenantLimit is Limits.Active.
	limit, tenantLimit int
	// submitted holds the gangs of active videos. It is filled only if the tenant has a limit.
	submitted []gang.ID
	gangless  []queuedVideo
}

// queuedVideo is a video in a backlog whose gang has not been submitted yet.
type queuedVideo struct {
	// gang is empty while the video waits for a slot under its tenant's active limit.
	gang      gang.ID
	runMillis int64
}

func newBacklog(t *tenant) *backlog {
	b := &backlog{tenantLimit: t.limits.Active}
	t.gangless.Scan(func(_ uint64, v *entry) bool {
		q := queuedVideo{runMillis: v.rec.Plan.RunMillis}
		if v.rec.State != Queued {
			q.gang = v.rec.GangID()
		}
		b.gangless = append(b.gangless, q)
		return len(b.gangless) < maxBacklog
	})
	if b.tenantLimit > 0 {
		t.submitted.Scan(func(_ uint64, v *entry) bool {
			b.submitted = append(b.submitted, v.rec.GangID())
			return len(b.submitted) < maxBacklog
		})
		b.limit = max(1, b.tenantLimit-(t.submitted.Len()-len(b.submitted)))
	}
	return b
}

// gangs returns the gangs to ask the scheduler about. It includes gangs that may have been submitted since the copy
// was made, so that no video is counted twice.
func (b *backlog) gangs() []gang.ID {
	out := slices.Clone(b.submitted)
	for _, q := range b.gangless {
		if q.gang != "" {
			out = append(out, q.gang)
		}
	}
	return out
}

// startForecast holds the queue position and start time of each video in a backlog, and of one more video after them.
type startForecast struct {
	specForecast ganginfo.SpecForecast
	positions    []int
	starts       []int64 // in Unix milliseconds, or 0 if unknown
	// intervalMillis is the mean time between the starts of any later videos, in milliseconds.
	intervalMillis float64
}

// expectedRunMillis applies the slowdown that the scheduler expects to a planned run time.
func (f *startForecast) expectedRunMillis(runMillis int64) int64 {
	return int64(f.specForecast.Slowdown * float64(runMillis))
}

// at returns the position and start time of the video that has the given number of videos ahead of it.
func (f *startForecast) at(ahead int) (position int, start int64) {
	i := min(ahead, len(f.starts)-1)
	start = f.starts[i]
	if start != 0 {
		start += int64(float64(ahead-i) * f.intervalMillis)
	}
	return f.positions[i] + ahead - i, start
}

// simulate starts the backlog's videos in order, as GPUs and slots under the tenant's limit become free. It assumes
// that specForecast, the scheduler's forecast for one gang spec, applies to all of them.
func (b *backlog) simulate(gangs map[gang.ID]ganginfo.Forecast, specForecast ganginfo.SpecForecast, now int64) *startForecast {
	f := &startForecast{specForecast: specForecast}
	gpusFreeAt := sortedTimes(slices.Clone(specForecast.Ready))
	slotsFreeAt := sortedTimes(nil)
	for _, id := range b.submitted {
		slotsFreeAt.add(endOf(gangs, id, now))
	}
	position := specForecast.Position
	admittedAt := now
	totalRunMillis := int64(0)
	for _, q := range append(slices.Clip(b.gangless), queuedVideo{}) {
		f.positions = append(f.positions, position)
		f.starts = append(f.starts, 0)
		totalRunMillis += f.expectedRunMillis(q.runMillis)
		if _, submitted := gangs[q.gang]; submitted {
			slotsFreeAt.add(endOf(gangs, q.gang, now))
			continue
		}
		position++
		for q.gang == "" && b.limit > 0 && len(slotsFreeAt) >= b.limit {
			admittedAt = max(admittedAt, slotsFreeAt.popFirst())
		}
		if len(gpusFreeAt) == 0 || admittedAt == never {
			continue
		}
		start := max(admittedAt, gpusFreeAt.popFirst())
		f.starts[len(f.starts)-1] = start
		gpusFreeAt.add(start + f.expectedRunMillis(q.runMillis))
		slotsFreeAt.add(start + f.expectedRunMillis(q.runMillis))
	}
	parallel := specForecast.Parallel
	if b.tenantLimit > 0 {
		parallel = min(parallel, b.tenantLimit)
	}
	f.intervalMillis = float64(totalRunMillis) / float64(max(1, len(b.gangless)*parallel))
	return f
}

// endOf returns when an active video frees its slot. A video whose gang has ended only needs publishing.
func endOf(gangs map[gang.ID]ganginfo.Forecast, id gang.ID, now int64) int64 {
	if g := gangs[id]; g.Ends == 0 && g.Position > 0 {
		return never
	}
	return max(now, gangs[id].Ends)
}

// sortedTimes is a list of times in ascending order.
type sortedTimes []int64

func (q *sortedTimes) add(at int64) {
	i, _ := slices.BinarySearch(*q, at)
	*q = slices.Insert(*q, i, at)
}

func (q *sortedTimes) popFirst() int64 {
	first := (*q)[0]
	*q = (*q)[1:]
	return first
}
