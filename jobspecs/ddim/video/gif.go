package video

import (
	"cmp"
	"fmt"
	"image"
	"image/color"
	"image/gif"
	"os"
	"slices"
)

// gifMaxWidth is the width to which wider frames are shrunk, because the encoder keeps all frames in memory. It must
// be at least the largest width that the development cluster offers, because the video service rejects a result that
// differs from the requested size.
const gifMaxWidth = 1280

// writeGIF encodes the frames as a looping animation with one palette, found by median cut over all frames.
func writeGIF(path string, s Stream) (err error) {
	if s.Width > gifMaxWidth {
		s.Height = s.Height * gifMaxWidth / s.Width
		s.Width = gifMaxWidth
	}
	counts := map[uint16]int{}
	if err := s.forEachImage(func(img *image.RGBA) error { countColors(counts, img); return nil }); err != nil {
		return err
	}
	palette := medianCut(counts, 256)
	nearest := newPaletteMatcher(palette)
	out := &gif.GIF{}
	if err := s.forEachImage(func(img *image.RGBA) error {
		out.Image = append(out.Image, nearest.dither(img))
		n := len(out.Image) // delays are in hundredths of a second, so spread the rounding error over the frames
		out.Delay = append(out.Delay, 100*n/s.FPS-100*(n-1)/s.FPS)
		return nil
	}); err != nil {
		return err
	}
	file, err := os.Create(path)
	if err != nil {
		return fmt.Errorf("write the animation: %w", err)
	}
	if err := gif.EncodeAll(file, out); err != nil {
		file.Close()
		return fmt.Errorf("encode %s: %w", path, err)
	}
	if err := file.Close(); err != nil {
		return fmt.Errorf("write the animation: %w", err)
	}
	return nil
}

// bucket quantizes a color to five bits per channel.
func bucket(r, g, b uint8) uint16 { return uint16(r>>3)<<10 | uint16(g>>3)<<5 | uint16(b>>3) }

// bucketChannel returns the five bits of a bucket's channel c, where 0 is red.
func bucketChannel(b uint16, c int) int { return int(b>>(10-5*c)) & 31 }

func countColors(counts map[uint16]int, img *image.RGBA) {
	for i := 0; i < len(img.Pix); i += 4 * 3 { // every third pixel is enough
		counts[bucket(img.Pix[i], img.Pix[i+1], img.Pix[i+2])]++
	}
}

// medianCut returns a palette of at most n colors. counts holds the number of pixels in each bucket, and a box is a
// set of buckets. medianCut repeatedly takes the box with the widest spread, weighted by its pixels, and splits it at
// its median.
func medianCut(counts map[uint16]int, n int) color.Palette {
	var all []uint16
	for b := range counts {
		all = append(all, b)
	}
	slices.Sort(all) // map order is random, and the palette must be deterministic
	boxes := [][]uint16{all}
	for len(boxes) < n {
		widest := -1
		axis := 0
		best := 0
		for i, box := range boxes {
			c, spread := widestChannel(box)
			if score := spread * (1 + isqrt(countPixels(counts, box))); len(box) > 1 && score > best {
				widest = i
				axis = c
				best = score
			}
		}
		if widest < 0 {
			break
		}
		low, high := splitAtMedian(counts, boxes[widest], axis)
		boxes[widest] = low
		boxes = append(boxes, high)
	}
	var palette color.Palette
	for _, box := range boxes {
		palette = append(palette, averageColor(counts, box))
	}
	return palette
}

func widestChannel(box []uint16) (c, spread int) {
	for i := range channels {
		low := 31
		high := 0
		for _, b := range box {
			low = min(low, bucketChannel(b, i))
			high = max(high, bucketChannel(b, i))
		}
		if high-low > spread {
			c = i
			spread = high - low
		}
	}
	return c, spread
}

// splitAtMedian sorts a box along a color axis, and splits it so that each part has about half of the pixels.
func splitAtMedian(counts map[uint16]int, box []uint16, axis int) (low, high []uint16) {
	slices.SortFunc(box, func(a, b uint16) int {
		return cmp.Or(cmp.Compare(bucketChannel(a, axis), bucketChannel(b, axis)), cmp.Compare(a, b))
	})
	half := countPixels(counts, box) / 2
	seen := 0
	at := 1
	for i, b := range box[:len(box)-1] {
		at = i + 1
		seen += counts[b]
		if seen >= half {
			break
		}
	}
	return box[:at:at], box[at:]
}

func countPixels(counts map[uint16]int, box []uint16) (n int) {
	for _, b := range box {
		n += counts[b]
	}
	return n
}

func averageColor(counts map[uint16]int, box []uint16) color.Color {
	var sum [channels]int
	for _, b := range box {
		for c := range channels {
			sum[c] += counts[b] * (bucketChannel(b, c)*255*2 + 31) / (2 * 31)
		}
	}
	n := max(1, countPixels(counts, box))
	return color.RGBA{uint8(sum[0] / n), uint8(sum[1] / n), uint8(sum[2] / n), 255}
}

func isqrt(n int) int {
	r := 0
	for (r+1)*(r+1) <= n {
		r++
	}
	return r
}

// paletteMatcher finds the nearest palette color, and caches the result.
type paletteMatcher struct {
	palette       color.Palette
	indexByBucket [1 << 15]int16 // the palette index of each bucket; -1 if not looked up yet
}

func newPaletteMatcher(palette color.Palette) *paletteMatcher {
	m := &paletteMatcher{palette: palette}
	for i := range m.indexByBucket {
		m.indexByBucket[i] = -1
	}
	return m
}

// dither converts the image to the palette, with an ordered pattern that is the same in every frame.
func (m *paletteMatcher) dither(img *image.RGBA) *image.Paletted {
	const strength = 14
	out := image.NewPaletted(img.Rect, m.palette)
	width := img.Rect.Dx()
	for i := range out.Pix {
		shift := int((bayer[i/width&7][i%width&7] - 0.5) * strength)
		p := img.Pix[4*i:]
		b := bucket(shifted(p[0], shift), shifted(p[1], shift), shifted(p[2], shift))
		if m.indexByBucket[b] < 0 {
			m.indexByBucket[b] = int16(m.palette.Index(color.RGBA{expandChannel(b, 0), expandChannel(b, 1), expandChannel(b, 2), 255}))
		}
		out.Pix[i] = uint8(m.indexByBucket[b])
	}
	return out
}

func shifted(v uint8, by int) uint8 { return uint8(max(0, min(255, int(v)+by))) }

// expandChannel returns a bucket's channel c as an 8-bit value.
func expandChannel(b uint16, c int) uint8 { return uint8(bucketChannel(b, c) * 255 / 31) }
