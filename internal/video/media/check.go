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

	// These are only warnings.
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
	switch opening := min(c.duration*15/100, time.Second); {
	case c.blackFrom(0, 0):
		add(Black, "The video is entirely black.")
	case c.blackFrom(0, thinStrip):
		add(Black, "The video is black except for a strip at its edge.")
	case c.blackFrom(opening, thinStrip):
		add(Black, "The video is black after its first frames.")
	case c.frozenFrom(0):
		add(Frozen, "The video has no motion.")
	case c.frozenFrom(opening) && c.stills[len(c.stills)-1].blank(0):
		add(Frozen, "The video is blank after its first frames.")
	}
	return defects
}

// playable lists the pixel formats of each codec that the major browsers decode without special hardware.
var playable = map[string][]string{
	"h264": {"yuv420p", "yuvj420p"}, "vp8": {"yuv420p"}, "vp9": {"yuv420p", "yuv420p10le"}, "av1": {"yuv420p", "yuv420p10le"}, "gif": {""},
}

// warnings returns the defects that do not prevent publication.
func (c clip) warnings() (out []Defect) {
	black := time.Duration(0)
	end := c.duration
	for _, s := range slices.Backward(c.stills) {
		if c.black(s, wideStrip) || !s.dark() && s.blank(thinStrip) {
			black += end - s.at
		}
		end = s.at
	}
	if black > c.duration/2 {
		out = append(out, Defect{MostlyBlack, "Most of the video is black or blank."})
	} else if c.frozenFrom(c.duration / 2) {
		out = append(out, Defect{MostlyStill, "The second half of the video has no motion."})
	}
	if !slices.Contains(playable[c.codec], c.pixelFormat) {
		out = append(out, Defect{Unplayable, "Some browsers cannot play the video's codec or pixel format."})
	}
	return out
}

// tolerance returns the allowed difference in duration, in seconds. Models may render 81 frames if 80 were requested.
func (c clip) tolerance(wantSeconds float64) float64 {
	const longestFrame = 1. / 8 // otherwise a clip of one frame could have any length
	frame := c.duration.Seconds() / float64(max(c.frames, 1))
	return max(wantSeconds*0.05, min(frame, longestFrame)) + 0.001
}

// Samples are compared after downscaling, which removes noise and compression artifacts.
const (
	// blackEdge is large enough to keep a star visible. At that size, black with barely visible noise has a
	// brightness of 10 out of 255, and a night scene reaches 240.
	blackEdge, blackBelow = 64, 13
	// frozenEdge is large enough to keep the flicker of a candle. At that size, noisy and compressed copies of one
	// frame differ by up to 6, and the frames of a calm night scene by 40.
	frozenEdge, frozenBelow = 32, 7
	// detailThreshold is a difference in one pixel of a full-size sample that noise does not reach. It detects
	// subjects that are only a few pixels in size.
	detailThreshold = 96
	// A difference of faintThreshold counts too if the background is flat within faintRadius pixels, and if it is
	// local: unlike with noise, fewer than one in faintShare pixels differ by a quarter as much.
	faintThreshold, faintRadius, faintShare = 16, 8, 500
	// thinStrip and wideStrip are margins, in percent of the width or height.
	thinStrip, wideStrip = 12, 30
)

func (c clip) downscaled(s still, edge int) *image.RGBA { return scaled(s.icon, fit(c.size, edge)) }

// blackFrom reports whether the last sample at or before a time, and every later sample, is black.
func (c clip) blackFrom(at time.Duration, margin int) bool {
	for _, s := range slices.Backward(c.stills) {
		if black := c.black(s, margin); !black || s.at <= at {
			return black
		}
	}
	return false
}

// black reports whether a sample shows nothing, or only a strip within its margins. Unlike a small
// subject, a strip covers three quarters of a row or column.
func (c clip) black(s still, margin int) bool {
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

// fullSize decodes the sample's JPEG. That is slow, so it is used only to confirm what the icon suggests.
func (s still) fullSize() *image.RGBA {
	img, err := jpeg.Decode(bytes.NewReader(s.jpeg))
	if err != nil {
		return s.icon
	}
	out := image.NewRGBA(img.Bounds())
	draw.Draw(out, out.Rect, img, image.Point{}, draw.Src)
	return out
}

// dark reports whether the middle of a sample is black.
func (s still) dark() bool {
	middle := s.icon.PixOffset(iconEdge/2, iconEdge/2)
	return slices.Max(s.icon.Pix[middle:][:3]) < blackBelow
}

// blank reports whether a sample has only one color inside its margins.
func (s still) blank(margin int) bool {
	if !flat(withoutMargins(s.icon, margin)) {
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

func flat(img *image.RGBA) bool { return maxDifference(img, background(img)) < frozenBelow }

// frozenFrom reports whether the last sample at or before a time, and every later sample, show the same image.
func (c clip) frozenFrom(at time.Duration) bool {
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
	var largest, at int
	for i, d := range differences(a, b) {
		if d > largest {
			largest = d
			at = i
		}
	}
	if largest < faintThreshold || largest >= detailThreshold {
		return largest >= detailThreshold
	}
	near := 0
	all := 0
	for _, d := range differences(a, b) {
		all++
		if 4*d >= largest {
			near++
		}
	}
	x := at % a.Stride / 4
	y := at / a.Stride
	around := image.Rect(x, y, x+1, y+1).Inset(-faintRadius).Intersect(a.Rect)
	return near*faintShare < all && (flat(cropped(a, around)) || flat(cropped(b, around)))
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
