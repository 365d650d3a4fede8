package media

import (
	"bytes"
	"fmt"
	"image"
	"image/draw"
	"image/jpeg"
	"iter"
	"math"
	"slices"
	"time"
)

// Want holds the requested properties of a video. Zero fields are not checked.
type Want struct {
	Width, Height int // in pixels
	Seconds       float64
	Frames        int // the minimum
}

// Defect describes how a video differs from its request, or why it is unusable.
type Defect struct {
	Code DefectCode
	Text string // a sentence for the user
}

// DefectCode identifies a kind of defect.
type DefectCode string

const (
	WrongSize    DefectCode = "wrong_size"
	WrongLength  DefectCode = "wrong_length"
	TooFewFrames DefectCode = "too_few_frames"
	Black        DefectCode = "black"
	Frozen       DefectCode = "frozen"

	// The remaining defects are only warnings.
	MostlyBlack   DefectCode = "mostly_black"
	MostlyStill   DefectCode = "mostly_still"
	Unplayable    DefectCode = "unplayable"
	SparseSamples DefectCode = "sparse_samples"
)

// defects returns the defects that make a clip invalid. A black clip is not also reported as frozen.
func (c clip) defects(want Want) []Defect {
	var defects []Defect
	add := func(code DefectCode, format string, args ...any) {
		defects = append(defects, Defect{code, fmt.Sprintf(format, args...)})
	}
	if want.Width != 0 && want.Width != c.size.X || want.Height != 0 && want.Height != c.size.Y {
		add(WrongSize, "The video is %dx%d pixels, but %dx%d was requested.", c.size.X, c.size.Y, want.Width, want.Height)
	}
	if want.Seconds != 0 && math.Abs(c.duration.Seconds()-want.Seconds) > c.tolerance(want.Seconds) {
		add(WrongLength, "The video lasts %.2f s, but %.4g s was requested.", c.duration.Seconds(), want.Seconds)
	}
	if c.frames < want.Frames {
		add(TooFewFrames, "The video has %d frames, but at least %d were requested.", c.frames, want.Frames)
	}
	switch introLength := min(c.duration*15/100, time.Second); {
	case c.isBlackFrom(0, 0):
		add(Black, "The video is entirely black.")
	case c.isBlackFrom(0, thinStrip):
		add(Black, "The video is black except for a strip at its edge.")
	case c.isBlackFrom(introLength, thinStrip):
		add(Black, "The video is black after its first frames.")
	case c.isFrozenFrom(0):
		add(Frozen, "The video has no motion.")
	case c.isFrozenFrom(introLength) && c.stills[len(c.stills)-1].isBlank(0):
		add(Frozen, "The video is blank after its first frames.")
	}
	return defects
}

// playableFormats lists the pixel formats of each codec that the major browsers decode without special hardware.
var playableFormats = map[string][]string{
	"h264": {"yuv420p", "yuvj420p"}, "vp8": {"yuv420p"}, "vp9": {"yuv420p", "yuv420p10le"}, "av1": {"yuv420p", "yuv420p10le"}, "gif": {""},
}

// warnings returns the defects that do not prevent publication.
func (c clip) warnings() (out []Defect) {
	blackTime := time.Duration(0)
	end := c.duration
	for _, s := range slices.Backward(c.stills) {
		if c.isBlack(s, wideStrip) || !s.isDark() && s.isBlank(thinStrip) {
			blackTime += end - s.at
		}
		end = s.at
	}
	if blackTime > c.duration/2 {
		out = append(out, Defect{MostlyBlack, "Most of the video is black or blank."})
	} else if c.isFrozenFrom(c.duration / 2) {
		out = append(out, Defect{MostlyStill, "The second half of the video has no motion."})
	}
	if !slices.Contains(playableFormats[c.codec], c.pixelFormat) {
		out = append(out, Defect{Unplayable, "Some browsers cannot play the video's codec or pixel format."})
	}
	return out
}

// tolerance returns the allowed difference in duration, in seconds. Models may render 81 frames if 80 were requested.
func (c clip) tolerance(wantSeconds float64) float64 {
	const longestFrame = 1. / 8 // caps a frame's length; otherwise a clip of one frame could have any length
	frame := c.duration.Seconds() / float64(max(c.frames, 1))
	return max(wantSeconds*0.05, min(frame, longestFrame)) + 0.001
}

// Samples are compared after downscaling, which removes noise and compression artifacts.
const (
	// A sample is black if, scaled to blackEdge pixels, every color value is below blackBelow. That size keeps a star
	// visible. At that size, black with barely visible noise has a brightness of 10 out of 255, and a night scene
	// reaches 240.
	blackEdge, blackBelow = 64, 13
	// Two samples are the same if, scaled to frozenEdge pixels, they differ by less than frozenBelow. That size keeps
	// the flicker of a candle. At that size, noisy and compressed copies of one frame differ by up to 6, and the
	// frames of a calm night scene by 40.
	frozenEdge, frozenBelow = 32, 7
	// detailThreshold is a difference in one pixel of a full-size sample that noise does not reach. It detects
	// subjects that are only a few pixels in size.
	detailThreshold = 96
	// A difference as small as faintThreshold also counts, on two conditions. The background must be flat within
	// faintRadius pixels. The difference must also be local, which noise is not: fewer than one in faintShare pixels
	// may differ by a quarter as much.
	faintThreshold, faintRadius, faintShare = 16, 8, 500
	// thinStrip and wideStrip are margins, in percent of the width or height.
	thinStrip, wideStrip = 12, 30
)

func (c clip) downscaled(s still, edge int) *image.RGBA { return scaled(s.icon, fit(c.size, edge)) }

// isBlackFrom reports whether the last sample at or before a time, and every later sample, is black.
func (c clip) isBlackFrom(at time.Duration, margin int) bool {
	for _, s := range slices.Backward(c.stills) {
		if black := c.isBlack(s, margin); !black || s.at <= at {
			return black
		}
	}
	return false
}

// isBlack reports whether a sample is entirely black, or black except for a strip within its margins. Unlike a small
// subject, a strip covers three quarters of a row or column.
func (c clip) isBlack(s still, margin int) bool {
	img := c.downscaled(s, blackEdge)
	size := img.Rect.Size()
	inset := size.Mul(margin).Div(100)
	center := image.Rectangle{Min: inset, Max: size.Sub(inset)}
	rows, columns := make([]int, size.Y), make([]int, size.X)
	for i := range size.X * size.Y {
		if p := image.Pt(i%size.X, i/size.X); slices.Max(img.Pix[4*i:][:3]) >= blackBelow {
			if p.In(center) {
				return false
			}
			rows[p.Y]++
			columns[p.X]++
		}
	}
	if slices.Max(rows) == 0 {
		full := s.fullSize()
		return !differInDetail(full, background(full)) && !differInDetail(full, image.NewRGBA(full.Rect))
	}
	return 4*slices.Max(rows) >= 3*size.X || 4*slices.Max(columns) >= 3*size.Y
}

// fullSize decodes the sample's JPEG. That is slow, so callers use it only to confirm a result from the downscaled icon.
func (s still) fullSize() *image.RGBA {
	img, err := jpeg.Decode(bytes.NewReader(s.jpeg))
	if err != nil {
		return s.icon
	}
	out := image.NewRGBA(img.Bounds())
	draw.Draw(out, out.Rect, img, image.Point{}, draw.Src)
	return out
}

// isDark reports whether the center of a sample is black.
func (s still) isDark() bool {
	middle := s.icon.PixOffset(iconEdge/2, iconEdge/2)
	return slices.Max(s.icon.Pix[middle:][:3]) < blackBelow
}

// isBlank reports whether a sample has only one color inside its margins.
func (s still) isBlank(margin int) bool {
	if !isFlat(withoutMargins(s.icon, margin)) {
		return false
	}
	full := withoutMargins(s.fullSize(), margin)
	return !differInDetail(full, background(full))
}

// withoutMargins copies an image without its margins, which are in percent.
func withoutMargins(img *image.RGBA, margin int) *image.RGBA {
	inset := img.Rect.Size().Mul(margin).Div(100)
	return cropped(img, image.Rectangle{Min: inset, Max: img.Rect.Max.Sub(inset)})
}

func cropped(img *image.RGBA, to image.Rectangle) *image.RGBA {
	out := image.NewRGBA(image.Rectangle{Max: to.Size()})
	draw.Draw(out, out.Rect, img, to.Min, draw.Src)
	return out
}

// background returns an image of the same size, filled with the color of the first pixel.
func background(img *image.RGBA) *image.RGBA {
	return &image.RGBA{Pix: bytes.Repeat(img.Pix[:4], len(img.Pix)/4), Stride: img.Stride, Rect: img.Rect}
}

// isFlat reports whether every pixel has nearly the same color as the first.
func isFlat(img *image.RGBA) bool { return maxDifference(img, background(img)) < frozenBelow }

// isFrozenFrom reports whether the last sample at or before a time, and every later sample, show the same image.
func (c clip) isFrozenFrom(at time.Duration) bool {
	for len(c.stills) > 1 && c.stills[1].at <= at {
		c.stills = c.stills[1:]
	}
	first := c.stills[0]
	rest := c.stills[1:]
	small := c.downscaled(first, frozenEdge)
	if slices.ContainsFunc(rest, func(s still) bool { return maxDifference(c.downscaled(s, frozenEdge), small) >= frozenBelow }) {
		return false
	}
	full := first.fullSize()
	return !slices.ContainsFunc(rest, func(s still) bool { return differInDetail(s.fullSize(), full) })
}

// differInDetail reports whether two full-size samples differ by more than noise. A faint difference must be on a
// flat background in one of them, where compression leaves no artifacts.
func differInDetail(a, b *image.RGBA) bool {
	var largest, largestOffset int
	for i, d := range differences(a, b) {
		if d > largest {
			largest = d
			largestOffset = i
		}
	}
	if largest < faintThreshold || largest >= detailThreshold {
		return largest >= detailThreshold
	}
	similarCount := 0
	totalCount := 0
	for _, d := range differences(a, b) {
		totalCount++
		if 4*d >= largest {
			similarCount++
		}
	}
	x := largestOffset % a.Stride / 4
	y := largestOffset / a.Stride
	neighborhood := image.Rect(x, y, x+1, y+1).Inset(-faintRadius).Intersect(a.Rect)
	return similarCount*faintShare < totalCount && (isFlat(cropped(a, neighborhood)) || isFlat(cropped(b, neighborhood)))
}

// maxDifference returns the largest difference in any color channel of any pixel, between two images of the same size.
func maxDifference(a, b *image.RGBA) (largest int) {
	for _, d := range differences(a, b) {
		largest = max(largest, d)
	}
	return largest
}

// differences yields each color's offset in Pix, and by how much it differs.
func differences(a, b *image.RGBA) iter.Seq2[int, int] {
	return func(yield func(int, int) bool) {
		for i := range min(len(a.Pix), len(b.Pix)) {
			d := int(a.Pix[i]) - int(b.Pix[i])
			if i%4 != 3 && !yield(i, max(d, -d)) { // skip alpha, which is the same in both
				return
			}
		}
	}
}
