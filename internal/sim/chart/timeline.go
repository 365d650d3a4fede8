package chart

import "time"

// columns is the maximum number of time buckets. A long simulation uses at least half of them.
const columns = 480

// timeline divides a simulation, whose length is not known in advance, into columns of equal width. When the
// simulation outgrows them, adjacent columns are merged in pairs.
type timeline struct {
	width     time.Duration
	allSeries []*[columns]float64 // every series, as sums by column
}

func newTimeline() *timeline { return &timeline{width: time.Second} }

// series adds an empty series and returns it.
func (t *timeline) series() *[columns]float64 {
	s := new([columns]float64)
	t.allSeries = append(t.allSeries, s)
	return s
}

// reach widens the columns until they cover a time.
func (t *timeline) reach(at time.Duration) {
	for at > t.width*columns {
		t.width *= 2
		for _, s := range t.allSeries {
			for i := range columns / 2 {
				s[i] = s[2*i] + s[2*i+1]
			}
			clear(s[columns/2:])
		}
	}
}

// column returns the column that contains a time. The last column includes its end.
func (t *timeline) column(at time.Duration) int { return int(min(at/t.width, columns-1)) }

// used returns the number of columns that a simulation ending at end has begun.
func (t *timeline) used(end time.Duration) int {
	return max(int((end+t.width-1)/t.width), 1)
}

// seconds returns how much of a column a simulation ending at end has covered.
func (t *timeline) seconds(column int, end time.Duration) float64 {
	return min(t.width, end-time.Duration(column)*t.width).Seconds()
}

// gauge is a value that is constant between changes, integrated over each column.
type gauge struct {
	timeline *timeline
	value    float64
	since    time.Duration
	sums     *[columns]float64 // value x seconds
}

func newGauge(on *timeline) *gauge { return &gauge{timeline: on, sums: on.series()} }

// add changes the value at a time, which must not be before the last change.
func (l *gauge) add(at time.Duration, by float64) {
	l.advance(at)
	l.value += by
}

// advance integrates the current value up to a time.
func (l *gauge) advance(to time.Duration) {
	l.timeline.reach(to)
	if l.value == 0 {
		l.since = max(to, l.since)
		return
	}
	for l.since < to {
		column := l.timeline.column(l.since)
		until := min(to, time.Duration(column+1)*l.timeline.width)
		l.sums[column] += l.value * (until - l.since).Seconds()
		l.since = until
	}
}

// averages returns the mean value in each column, for a simulation that ended at end.
func (l *gauge) averages(end time.Duration) []float64 {
	l.advance(end)
	out := make([]float64, l.timeline.used(end))
	for i := range out {
		if s := l.timeline.seconds(i, end); s > 0 {
			out[i] = l.sums[i] / s
		}
	}
	return out
}

// counter sums increments by column.
type counter struct {
	timeline *timeline
	sums     *[columns]float64
}

func newCounter(on *timeline) *counter { return &counter{on, on.series()} }

func (t *counter) add(at time.Duration, amount float64) {
	t.timeline.reach(at)
	t.sums[t.timeline.column(at)] += amount
}

// cumulative returns the running total at the end of each column.
func (t *counter) cumulative(end time.Duration) []float64 {
	t.timeline.reach(end)
	out := make([]float64, t.timeline.used(end))
	sum := 0.0
	for i := range out {
		sum += t.sums[i]
		out[i] = sum
	}
	return out
}
