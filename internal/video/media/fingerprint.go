package media

import (
	"image"

	"github.com/corona10/goimagehash"
)

const (
	// iconEdge is the width and height to which an image is scaled for checks and fingerprints.
	iconEdge = 64
	// minContrast, out of 255, is the contrast needed for a fingerprint. All dark frames look the same.
	minContrast = 12
)

// Fingerprints returns the perceptual hashes of an image in its 8 orientations, the original first.
// A blank image has none.
func Fingerprints(img image.Image) []uint64 {
	small := scaled(img, image.Pt(iconEdge, iconEdge))
	if contrast(small) < minContrast {
		return nil
	}
	var out []uint64
	for orientation := range 8 {
		hash, err := goimagehash.PerceptionHash(oriented(small, orientation))
		if err != nil {
			panic(err) // fails only for a nil image
		}
		out = append(out, hash.GetHash())
	}
	return out
}

// contrast returns the largest range of values in any color channel.
func contrast(img *image.RGBA) int {
	lowest := [3]uint8{255, 255, 255}
	highest := [3]uint8{}
	for i, v := range img.Pix {
		if c := i % 4; c < 3 {
			lowest[c] = min(lowest[c], v)
			highest[c] = max(highest[c], v)
		}
	}
	return int(max(highest[0]-lowest[0], highest[1]-lowest[1], highest[2]-lowest[2]))
}

// oriented returns a square image in one of its 8 rotations and reflections. Orientation 0 is the original.
func oriented(img *image.RGBA, orientation int) *image.RGBA {
	if orientation == 0 {
		return img
	}
	out := image.NewRGBA(img.Rect)
	last := img.Rect.Dx() - 1
	for y := range last + 1 {
		for x := range last + 1 {
			fromX := x
			fromY := y
			if orientation&1 != 0 {
				fromX = last - fromX
			}
			if orientation&2 != 0 {
				fromY = last - fromY
			}
			if orientation&4 != 0 {
				fromX, fromY = fromY, fromX
			}
			out.SetRGBA(x, y, img.RGBAAt(fromX, fromY))
		}
	}
	return out
}
