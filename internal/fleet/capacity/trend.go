package capacity

import (
	"math"
	"slices"
)

// trendWindows are the numbers of samples that a trend may be fitted to.
var trendWindows = [...]int{5, 10, 20, 45, maxBuckets}

// If two windows disagree by more than changeThreshold standard errors, the rate is taken to have changed.
const changeThreshold = 3.5

// maxOvershoot limits a prediction to this multiple of the highest rate that the trend has seen, after clipping.
const maxOvershoot = 1.25

// trend is a line through the newest samples of an arrival rate.
type trend struct {
	samples     int
	mean, slope float64
	// ceiling is the value to which larger samples were clipped.
	ceiling float64
}

// at evaluates the line at the given number of samples after the end of its window.
func (t trend) at(ahead float64) float64 {
	return max(0, t.mean+t.slope*(float64(t.samples)/2+ahead))
}

// extrapolate is like at, but more cautious, because a step in the rate looks like a steep ramp at first. It looks
// ahead by at most a quarter of the window, and stays close to the observed rates.
func (t trend) extrapolate(ahead float64) float64 {
	return min(t.at(min(ahead, float64(t.samples)/4)), maxOvershoot*t.ceiling)
}

// fitTrend fits a line to the longest window that agrees with all shorter windows (Lepski's method). The result is
// smooth at a steady rate, and reacts quickly to a step. The samples follow a compound Poisson distribution: their
// variance is their mean times dispersion.
func fitTrend(samples []float64, dispersion func(window int) float64) trend {
	var accepted []trend
	for _, window := range trendWindows {
		window = min(window, len(samples))
		d := dispersion(window)
		t := fitLine(samples[len(samples)-window:], d)
		if slices.ContainsFunc(accepted, func(short trend) bool {
			n := float64(short.samples)
			predicted := t.at(-n / 2)
			return math.Abs(predicted-short.mean) > changeThreshold*math.Sqrt(d*max(predicted, short.mean)/n)
		}) {
			break
		}
		accepted = append(accepted, t)
	}
	return accepted[len(accepted)-1]
}

// fitLine is a least-squares fit that clips the few largest samples, because a burst does not predict the rate after
// it. The slope is damped unless it stands out from the noise.
func fitLine(samples []float64, dispersion float64) trend {
	t := trend{samples: len(samples)}
	n := float64(len(samples))
	outliers := 2 + len(samples)/20
	if len(samples) <= outliers {
		return t
	}
	t.ceiling = slices.Sorted(slices.Values(samples))[len(samples)-1-outliers]
	spread := n * (n*n - 1) / 12
	for i, inv := range samples {
		t.mean += min(inv, t.ceiling) / n
		t.slope += min(inv, t.ceiling) * (float64(i) - (n-1)/2) / spread
	}
	if t.slope != 0 {
		noise := dispersion * t.mean / spread
		t.slope *= max(0, 1-2*noise/(t.slope*t.slope))
	}
	return t
}
