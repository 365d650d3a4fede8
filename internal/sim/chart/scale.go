package chart

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// scale maps values in [low, high] linearly to page coordinates in [from, to].
type scale struct{ low, high, from, to float64 }

func (s scale) at(v float64) float64 { return s.from + (v-s.low)/(s.high-s.low)*(s.to-s.from) }

// tick is a mark on an axis.
type tick struct {
	At            float64
	Label, Anchor string
}

// numberTicks returns roughly count round numbers from 0. The last is at least highest.
func numberTicks(highest float64, count int) []float64 {
	if !(highest > 0) {
		highest = 1
	}
	step := math.Pow(10, math.Floor(math.Log10(highest/float64(count))))
	for _, factor := range []float64{2, 2.5, 2} { // these factors make the step 2, 5 and 10 times a power of ten
		if step*float64(count) >= highest {
			break
		}
		step *= factor
	}
	out := []float64{0}
	for out[len(out)-1] < highest {
		out = append(out, float64(len(out))*step)
	}
	return out
}

// timeSteps lists the possible intervals between the ticks of a time axis.
var timeSteps = []time.Duration{
	time.Second, 2 * time.Second, 5 * time.Second, 10 * time.Second, 30 * time.Second,
	time.Minute, 2 * time.Minute, 5 * time.Minute, 10 * time.Minute, 30 * time.Minute,
	time.Hour, 2 * time.Hour, 4 * time.Hour, 12 * time.Hour, day, 2 * day, 4 * day, 7 * day, 14 * day, 28 * day, 91 * day, 364 * day,
}

const day = 24 * time.Hour

// timeTicks returns at most limit round times from 0 to end.
func timeTicks(end time.Duration, limit int) []time.Duration {
	step := timeSteps[0]
	for i := 0; end/step >= time.Duration(limit); i++ {
		if i < len(timeSteps) {
			step = timeSteps[i]
		} else {
			step *= 2
		}
	}
	var out []time.Duration
	for at := time.Duration(0); at <= end; at += step {
		out = append(out, at)
	}
	return out
}

// formatDuration formats a duration in its two largest units, omitting a unit that is zero.
func formatDuration(d time.Duration) string {
	if d < time.Minute {
		return formatNumber(math.Round(d.Seconds()*10)/10) + " s"
	}
	units := []struct {
		of   time.Duration
		name string
	}{{day, "d"}, {time.Hour, "h"}, {time.Minute, "min"}, {time.Second, "s"}}
	for i, u := range units {
		if d < u.of {
			continue
		}
		text := fmt.Sprintf("%d %s", d/u.of, u.name)
		if rest := d % u.of / units[i+1].of; rest > 0 {
			text += fmt.Sprintf(" %d %s", rest, units[i+1].name)
		}
		return text
	}
	return "0 s"
}

func formatSeconds(s float64) string { return formatDuration(time.Duration(s * float64(time.Second))) }

// truncateLabel shortens a name to fit a width. It keeps the end, where names usually differ.
func truncateLabel(name string, width float64) string {
	const charWidth = 6.8 // the typical character width at the labels' font size
	runes := []rune(name)
	if limit := int(width / charWidth); len(runes) > limit {
		return "…" + string(runes[len(runes)-limit+1:])
	}
	return name
}

// formatNumber formats a number without trailing zeros. A long integer part is grouped in threes.
func formatNumber(v float64) string {
	text := strconv.FormatFloat(v, 'f', -1, 64)
	whole, rest, hasFraction := strings.Cut(text, ".")
	if len(whole) > 4 {
		for i := len(whole) - 3; i > 0; i -= 3 {
			whole = whole[:i] + "\u202f" + whole[i:]
		}
	}
	if hasFraction {
		return whole + "." + rest
	}
	return whole
}

// formatShort formats a number to about three significant digits.
func formatShort(v float64) string {
	switch {
	case v >= 100:
		return formatNumber(math.Round(v))
	case v >= 10:
		return formatNumber(math.Round(v*10) / 10)
	}
	return formatNumber(math.Round(v*100) / 100)
}

func formatPercent(share float64) string {
	if share > 0 && share < 0.001 {
		return "< 0.1 %"
	}
	return formatNumber(math.Round(share*1000)/10) + " %"
}
