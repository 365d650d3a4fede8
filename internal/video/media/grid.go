package media

import (
	"cmp"
	"image"
	"math"
	"time"
)

// Limits of sampling.
const (
	maxSteps       = 7200 // an hour at the default interval
	maxCuts        = 64
	maxSamples     = 8192     // steps and cuts, plus a margin for a video that runs long
	maxSampleBytes = 56 << 20 // the total size of the JPEGs; keeps a report under 64 MiB
	sampleEdge     = 640      // pixels
)

var iconRect = image.Rect(0, 0, iconEdge, iconEdge)

// grid samples the frame that is on screen at each multiple of step, so every scene of that length has a sample.
type grid struct {
	step  time.Duration // whole microseconds
	steps int           // the number of steps within the requested duration
	edge  int           // the longer edge of a sample, in pixels
}

// newGrid divides the requested length into enough steps to fill a spritesheet. The steps are a little shorter than
// the interval. Otherwise, a video that loops at that interval would look frozen.
func newGrid(o Options) grid {
	interval := cmp.Or(o.Interval, DefaultInterval)
	length := seconds(o.Want.Seconds)
	g := grid{step: interval, steps: min(max(sheetTiles-1, int(length/interval)+1), maxSteps)}
	if length > 0 {
		g.step = length / time.Duration(g.steps)
	}
	g.step = (g.step + time.Microsecond - 1).Truncate(time.Microsecond)
	const pixelsPerByte = 3 // the compression of a very detailed JPEG
	g.edge = min(sampleEdge, int(math.Sqrt(float64(pixelsPerByte*maxSampleBytes/g.steps))))
	return g
}

// hits reports whether a multiple of the step lies in [from, to).
func (g grid) hits(from, to time.Duration) bool { return (to+g.step-1)/g.step > (from+g.step-1)/g.step }

func seconds(s float64) time.Duration { return time.Duration(math.Round(s * float64(time.Second))) }
