package media

import (
	"image"

	"github.com/corona10/goimagehash"
)

const (
	// iconEdge is the width and height to which an image is scaled for checks and fingerprints.
	lookEdge = 64
	// minContrast, out of 255, is the contrast needed for a fingerprint. All dark frames look the same.
	leastContrast = 12
)

// Fingerprints returns the perceptual hashes of an image in its 8 orientations, the original first.
// A blank image has none.
func Fingerprints(img image.Image) []uint64 {
	small := scaled(img, image.Pt(lookEdge, lookEdge))
	if contrast(small) < leastContrast {
		return nil
	}
	var out []uint64
	for turn := range 8 {
		hash, err := goimagehash.PerceptionHash(turned(small, turn))
		if err != nil {
			panic(err) // fails only for a nil image
		}
		out = append(out, hash.GetHash())
	}
	return out
}

// contrast returns the largest range of values in any color channel.
func contrast(img *image.RGBA) int {
	least := [3]uint8{255, 255, 255}
	most := [3]uint8{}
	for i, v := range img.Pix {
		if c := i % 4; c < 3 {
			least[c] = min(least[c], v)
			most[c] = max(most[c], v)
		}
	}
	return int(max(most[0]-least[0], most[1]-least[1], most[2]-least[2]))
}

// oriented returns a square image in one of its 8 rotations and reflections. Orientation 0 is the original.
func turned(img *image.RGBA, way int) *image.RGBA {
	if way == 0 {
		return img
	}
	out := image.NewRGBA(img.Rect)
	last := img.Rect.Dx() - 1
	for y := range last + 1 {
		for x := range last + 1 {
			fromX := x
			fromY := y
			if way&1 != 0 {
				fromX = last - fromX
			}
			if way&2 != 0 {
				fromY = last - fromY
			}
			if way&4 != 0 {
				fromX, fromY = fromY, fromX
			}
			out.SetRGBA(x, y, img.RGBAAt(fromX, fromY))
		}
	}
	return out
}
