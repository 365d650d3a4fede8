package media

import (
	"fmt"
	"image"
	"math"
	"slices"
)

// Want is what was asked for. What is 0 is not checked.
type Want struct {
	Width, Height int // in pixels
	Seconds       float64
	Frames        int // at least
}

// Fault is why a clip is not what was asked for, or not worth to be seen.
type Fault struct {
	Code FaultCode
	Text string // a sentence for its user
}

// FaultCode tells faults apart.
type FaultCode string

const (
	WrongSize    FaultCode = "wrong_size"
	WrongLength  FaultCode = "wrong_length"
	TooFewFrames FaultCode = "too_few_frames"
	Black        FaultCode = "black"
	Frozen       FaultCode = "frozen"
)

// Check lists what is wrong with a clip. One that is black is not called frozen too.
func (c Clip) Check(want Want) []Fault {
	var faults []Fault
	add := func(code FaultCode, format string, args ...any) {
		faults = append(faults, Fault{code, fmt.Sprintf(format, args...)})
	}
	if want.Width != 0 && want.Width != c.Width || want.Height != 0 && want.Height != c.Height {
		add(WrongSize, "The video is %dx%d pixels, but %dx%d was requested.", c.Width, c.Height, want.Width, want.Height)
	}
	if want.Seconds != 0 && math.Abs(c.Duration.Seconds()-want.Seconds) > c.tolerance(want.Seconds) {
		add(WrongLength, "The video lasts %.2f s, but %.4g s was requested.", c.Duration.Seconds(), want.Seconds)
	}
	if c.Frames < want.Frames {
		add(TooFewFrames, "The video has %d frames, but at least %d were requested.", c.Frames, want.Frames)
	}
	switch {
	case c.black():
		add(Black, "The video is entirely black.")
	case c.frozen():
		add(Frozen, "The video has no motion.")
	}
	return faults
}

// tolerance is by how many seconds the length may differ: models make 81 frames where 80 were meant.
func (c Clip) tolerance(wanted float64) float64 {
	const longestFrame = 1. / 8 // else a clip of one frame could have any length
	frame := c.Duration.Seconds() / float64(max(c.Frames, 1))
	return max(wanted*0.05, min(frame, longestFrame)) + 0.001
}

// Samples are compared as small pictures, so that noise and compression are gone from them.
const (
	// blackEdge keeps a star visible. Black with noise that one hardly sees is 10 of 255 bright
	// there, and videos of a night 240.
	blackEdge, blackBelow = 64, 13
	// frozenEdge keeps the flicker of a candle. Copies of one frame, with as much noise and
	// compressed, differ by up to 6 there, and frames of a calm night by 40.
	frozenEdge, frozenBelow = 32, 7
)

func small(s Sample, edge int) *image.RGBA { return scaled(s.Image, fit(s.Image.Rect.Size(), edge)) }

// black reports whether no sample shows anything.
func (c Clip) black() bool {
	return !slices.ContainsFunc(c.Samples, func(s Sample) bool {
		img := small(s, blackEdge)
		return difference(img, image.NewRGBA(img.Rect)) >= blackBelow
	})
}

// frozen reports whether all samples show the same.
func (c Clip) frozen() bool {
	if len(c.Samples) == 0 {
		return true
	}
	first := small(c.Samples[0], frozenEdge)
	return !slices.ContainsFunc(c.Samples[1:], func(s Sample) bool {
		return difference(small(s, frozenEdge), first) >= frozenBelow
	})
}

// difference is the largest one between two pictures of one size, in any colour of any pixel.
func difference(a, b *image.RGBA) int {
	most := 0
	for i := range a.Pix {
		if i%4 != 3 { // their opacity is the same
			most = max(most, int(a.Pix[i])-int(b.Pix[i]), int(b.Pix[i])-int(a.Pix[i]))
		}
	}
	return most
}
