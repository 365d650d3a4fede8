package video

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// Size is the size of a frame, in pixels.
type Size struct{ Width, Height int }

func (s Size) String() string { return fmt.Sprintf("%dx%d", s.Width, s.Height) }

// maxEdge limits width and height. No model renders larger frames.
const maxEdge = 8192

// ParseSize reads a size as clients write it, such as "1280x720".
func ParseSize(text string) (Size, error) {
	width, height, _ := strings.Cut(text, "x")
	w, errWidth := strconv.Atoi(width)
	h, errHeight := strconv.Atoi(height)
	s := Size{w, h}
	if errWidth != nil || errHeight != nil || w < 1 || h < 1 || w > maxEdge || h > maxEdge || s.String() != text {
		return Size{}, fmt.Errorf("size %q: want width and height in pixels, such as 1280x720", text)
	}
	return s, nil
}

// Measurement holds a model's run times for videos of one size and duration, by GPU count.
type Measurement struct {
	Size    Size
	Seconds float64 // the video's duration
	Took    map[int]time.Duration
}

// work returns a measure of a video's rendering cost that is independent of the model. It is proportional to the
// number of pixels in all frames.
func work(s Size, seconds float64) float64 { return float64(s.Width) * float64(s.Height) * seconds }

// RunTimeTable holds a model's measured run times. No formula fits all models: because of attention, a video of twice
// the length takes between two and four times as long, and the gain from each additional GPU depends on both the
// model and the video.
type RunTimeTable []Measurement

// Check returns an error if the table is empty or has an invalid measurement.
func (t RunTimeTable) Check() error {
	if len(t) == 0 {
		return fmt.Errorf("no measured run times: add at least one")
	}
	for _, m := range t {
		if m.Seconds <= 0 || m.Size.Width < 1 || m.Size.Height < 1 || len(m.Took) == 0 {
			return fmt.Errorf("run times of %s: size, seconds and a time for at least one GPU count are required", m.Size)
		}
		for gpus, took := range m.Took {
			if gpus < 1 || took <= 0 {
				return fmt.Errorf("run times of %s with %g s: %s on %d GPUs", m.Size, m.Seconds, took, gpus)
			}
		}
	}
	return nil
}

// Estimate returns a video's expected run time for each measured GPU count. It interpolates between the two nearest
// measurements, or extrapolates from them outside the measured range.
func (t RunTimeTable) Estimate(s Size, seconds float64) map[int]time.Duration {
	points := make(map[int][]point)
	for _, m := range t {
		for gpus, took := range m.Took {
			points[gpus] = append(points[gpus], point{math.Log(work(m.Size, m.Seconds)), math.Log(took.Seconds())})
		}
	}
	out := make(map[int]time.Duration)
	for gpus, measured := range points {
		out[gpus] = validRunTime(math.Exp(interpolate(measured, math.Log(work(s, seconds)))) * float64(time.Second))
	}
	return out
}

// validRunTime converts nanoseconds to a duration in whole milliseconds, between 1 ms and gang.MaxDuration.
func validRunTime(nanos float64) time.Duration {
	return max(time.Millisecond, time.Duration(min(nanos, float64(gang.MaxDuration))).Round(time.Millisecond))
}

// scaleRunTimes multiplies run times by a factor, in place, and returns the same map.
func scaleRunTimes(runTimes map[int]time.Duration, factor float64) map[int]time.Duration {
	for gpus, took := range runTimes {
		runTimes[gpus] = validRunTime(float64(took) * factor)
	}
	return runTimes
}

// point holds the logarithms of work and run time, so that a straight line between two points is a power law.
type point struct{ logWork, logTime float64 }

// interpolate evaluates, at logWork, the line through the two points that surround it, or else the two nearest points.
func interpolate(points []point, logWork float64) float64 {
	slices.SortFunc(points, func(a, b point) int {
		return cmp.Or(cmp.Compare(a.logWork, b.logWork), cmp.Compare(a.logTime, b.logTime))
	})
	points = slices.CompactFunc(points, func(a, b point) bool { return a.logWork == b.logWork })
	if len(points) == 1 {
		return points[0].logTime + logWork - points[0].logWork // assume that the time is proportional to the work
	}
	at, _ := slices.BinarySearchFunc(points, logWork, func(p point, logWork float64) int { return cmp.Compare(p.logWork, logWork) })
	a := points[max(0, min(at, len(points)-1)-1)]
	b := points[max(1, min(at, len(points)-1))]
	return a.logTime + (logWork-a.logWork)*(b.logTime-a.logTime)/(b.logWork-a.logWork)
}

// fewestGPUs returns the smallest GPU count that meets the target run time. If none does, it returns the fastest count.
func fewestGPUs(runTimes map[int]time.Duration, target time.Duration) int {
	best := 0
	for _, gpus := range slices.Sorted(maps.Keys(runTimes)) {
		if runTimes[gpus] <= target {
			return gpus
		}
		if best == 0 || runTimes[gpus] < runTimes[best] {
			best = gpus
		}
	}
	return best
}
