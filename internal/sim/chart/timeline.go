package chart

import "time"

// columns is the maximum number of time buckets. A long simulation uses at least half of them.
const columns = 480

// timeline divides a simulation, whose length is not known in advance, into columns of equal width. When the
// simulation outgrows them, adjacent columns are merged in pairs.
type timeline struct {
	width     time.Duration
	allSeries []*[columns]float64 // allSeries holds every series, as one sum per column.
}

func newTimeline() *timeline { return &timeline{width: time.Second} }

// addSeries adds an empty series and returns it.
func (t *timeline) addSeries() *[columns]float64 {
	s := new([columns]float64)
	t.allSeries = append(t.allSeries, s)
	return s
}

// extendTo doubles the width of the columns until they cover the time at.
func (t *timeline) extendTo(at time.Duration) {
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

// column returns the index of the column that contains the time at. A time at the very end of the timeline is in the
// last column.
func (t *timeline) column(at time.Duration) int { return int(min(at/t.width, columns-1)) }

// usedColumns returns the number of columns that cover the time from 0 to end. It is at least 1.
func (t *timeline) usedColumns(end time.Duration) int {
	return max(int((end+t.width-1)/t.width), 1)
}

// coveredSeconds returns how many seconds of a column lie before end.
func (t *timeline) coveredSeconds(column int, end time.Duration) float64 {
	return min(t.width, end-time.Duration(column)*t.width).Seconds()
}

// gauge is a value that is constant between changes, integrated over each column.
type gauge struct {
	timeline *timeline
	value    float64
	since    time.Duration
	sums     *[columns]float64 // sums holds each column's integral: the value multiplied by seconds.
}

func newGauge(axis *timeline) *gauge { return &gauge{timeline: axis, sums: axis.addSeries()} }

// add changes the value at a time, which must not be before the last change.
func (g *gauge) add(at time.Duration, delta float64) {
	g.advance(at)
	g.value += delta
}

// advance integrates the current value up to a time.
func (g *gauge) advance(to time.Duration) {
	g.timeline.extendTo(to)
	if g.value == 0 {
		g.since = max(to, g.since)
		return
	}
	for g.since < to {
		column := g.timeline.column(g.since)
		until := min(to, time.Duration(column+1)*g.timeline.width)
		g.sums[column] += g.value * (until - g.since).Seconds()
		g.since = until
	}
}

// averages returns the mean value in each column, for a simulation that ended at end.
func (g *gauge) averages(end time.Duration) []float64 {
	g.advance(end)
	out := make([]float64, g.timeline.usedColumns(end))
	for i := range out {
		if s := g.timeline.coveredSeconds(i, end); s > 0 {
			out[i] = g.sums[i] / s
		}
	}
	return out
}

// counter sums increments by column.
type counter struct {
	timeline *timeline
	sums     *[columns]float64
}

func newCounter(axis *timeline) *counter { return &counter{axis, axis.addSeries()} }

func (c *counter) add(at time.Duration, amount float64) {
	c.timeline.extendTo(at)
	c.sums[c.timeline.column(at)] += amount
}

// cumulative returns the running total at the end of each column.
func (c *counter) cumulative(end time.Duration) []float64 {
	c.timeline.extendTo(end)
	out := make([]float64, c.timeline.usedColumns(end))
	sum := 0.0
	for i := range out {
		sum += c.sums[i]
		out[i] = sum
	}
	return out
}
