package video

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

// FrameCounts is the set Step·n + Offset for n ≥ 0. The zero value contains every count.
type FrameCounts struct{ Step, Offset int }

var frameCountsPattern = regexp.MustCompile(`^([1-9]\d{0,2})n(?:\+(\d{1,3}))?$`)

// ParseFrameCounts reads a formula such as "8n+1" or "4n".
func ParseFrameCounts(text string) (FrameCounts, bool) {
	m := frameCountsPattern.FindStringSubmatch(strings.ReplaceAll(text, " ", ""))
	if m == nil {
		return FrameCounts{}, false
	}
	step, _ := strconv.Atoi(m[1])
	offset, _ := strconv.Atoi(m[2]) // 0 if omitted
	return FrameCounts{step, offset}, true
}

// String returns the formula, or "" for the zero value.
func (c FrameCounts) String() string {
	switch {
	case c.Step == 0:
		return ""
	case c.Offset == 0:
		return fmt.Sprintf("%dn", c.Step)
	}
	return fmt.Sprintf("%dn+%d", c.Step, c.Offset)
}

// pad rounds a number of frames up to the next count in the set.
func (c FrameCounts) pad(frames int) int {
	step := max(1, c.Step)
	return c.Offset + (max(0, frames-c.Offset)+step-1)/step*step
}

// OfferedFPS lists the frame rates, the default first.
func (m *Model) OfferedFPS() []int {
	if len(m.FrameRates) == 0 {
		return []int{m.FramesPerSecond}
	}
	return m.FrameRates
}

// length is an offered duration and frame rate, with the frame count that is rendered for them.
type length struct{ seconds, fps, frames int }

// chooseLength resolves a request's seconds, fps and num_frames. If several combinations match, it picks the first
// listed frame rate, and then the first listed duration.
func (m *Model) chooseLength(r *Request) (length, error) {
	durations := m.Seconds
	rates := m.OfferedFPS()
	if r.Seconds != 0 {
		if !slices.Contains(durations, r.Seconds) {
			return length{}, gang.RefuseField("seconds", "%s does not support a duration of %d s; available: %s", m.Name, r.Seconds, join(durations, strconv.Itoa))
		}
		durations = []int{r.Seconds}
	}
	if r.FPS != 0 {
		if !slices.Contains(rates, r.FPS) {
			return length{}, gang.RefuseField("fps", "%s does not support %d fps; available: %s", m.Name, r.FPS, join(rates, strconv.Itoa))
		}
		rates = []int{r.FPS}
	}
	var offered []string
	for _, fps := range rates {
		for _, seconds := range durations {
			l := length{seconds, fps, m.FrameCounts.pad(seconds * fps)}
			if r.Frames == 0 || r.Frames == l.frames || r.Frames == seconds*fps {
				return l, nil
			}
			offered = append(offered, fmt.Sprintf("%d (%d s at %d fps)", l.frames, seconds, fps))
		}
	}
	return length{}, gang.RefuseField("num_frames", "%s does not support %d frames; available: %s", m.Name, r.Frames, strings.Join(offered, ", "))
}

// PlaySeconds is the length of the file, which exceeds Seconds if the frame count was padded.
func (p *Plan) PlaySeconds() float64 {
	if p.FPS == 0 { // the plan is empty
		return 0
	}
	return float64(p.Frames) / float64(p.FPS)
}
