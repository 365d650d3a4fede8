package media

import (
	"bytes"
	"fmt"
	"image"
	"image/jpeg"
	"slices"

	"golang.org/x/image/draw"
)

const (
	jpegQuality = 85 // the JPEG quality
	// sheetEdge is the longest edge of a sprite sheet, in pixels.
	sheetEdge                = 2048
	sheetTiles, sheetColumns = 16, 4
)

// thumbnail returns the sample with the largest JPEG. That avoids empty, dark and blurred frames, which compress well.
func (c clip) thumbnail() []byte {
	return slices.MaxFunc(c.stills, func(a, b still) int { return len(a.jpeg) - len(b.jpeg) }).jpeg
}

// spritesheet returns a JPEG with a grid of 16 evenly spaced samples. A video with fewer frames gets one tile for each frame.
func (c clip) spritesheet() ([]byte, error) {
	if c.sheet != nil {
		return c.sheet, nil
	}
	tiles := min(sheetTiles, c.frames)
	columns := min(sheetColumns, tiles)
	rows := (tiles + sheetColumns - 1) / sheetColumns
	size := fit(c.size, sampleEdge)
	sheetSize := fit(image.Pt(size.X*columns, size.Y*rows), sheetEdge)
	size = image.Pt(max(1, sheetSize.X/columns), max(1, sheetSize.Y/rows))
	sheet := image.NewRGBA(image.Rect(0, 0, size.X*columns, size.Y*rows))
	for i := range tiles {
		img, err := jpeg.Decode(bytes.NewReader(c.stills[i*(len(c.stills)-1)/max(1, tiles-1)].jpeg))
		if err != nil {
			return nil, fmt.Errorf("decode a sample: %w", err)
		}
		at := image.Pt(i%columns*size.X, i/columns*size.Y)
		draw.ApproxBiLinear.Scale(sheet, image.Rectangle{Min: at, Max: at.Add(size)}, img, img.Bounds(), draw.Src, nil)
	}
	return encodeJPEG(sheet), nil
}

func encodeJPEG(img *image.RGBA) []byte {
	var out bytes.Buffer
	// Encode fails only if the writer does, or if an edge exceeds 65,535 pixels.
	_ = jpeg.Encode(&out, img, &jpeg.Options{Quality: jpegQuality})
	return out.Bytes()
}

// fit scales a size down, if necessary, so that its longer edge is at most edge.
func fit(size image.Point, edge int) image.Point {
	longer := max(size.X, size.Y)
	if longer <= edge {
		return size
	}
	return image.Pt(max(1, size.X*edge/longer), max(1, size.Y*edge/longer))
}

// scaled returns a copy of an image at another size.
func scaled(img image.Image, size image.Point) *image.RGBA {
	out := image.NewRGBA(image.Rectangle{Max: size})
	draw.BiLinear.Scale(out, out.Rect, img, img.Bounds(), draw.Src, nil)
	return out
}
