package media

import (
	"bytes"
	"image"
	"image/jpeg"

	"golang.org/x/image/draw"
)

const (
	quality = 85 // of JPEGs
	// sheetEdge is the longest edge of a sprite sheet, in pixels.
	sheetEdge = 2048
)

// Thumbnail is a JPEG of the sample that shows most: the one that takes most bytes, as what is empty,
// dark or blurred takes few.
func (c Clip) Thumbnail() []byte {
	var most []byte
	for _, s := range c.Samples {
		if picture := encode(s.Image); len(picture) > len(most) {
			most = picture
		}
	}
	return most
}

// Spritesheet is a JPEG of all samples, in rows of so many, with no space between them. They are made
// smaller where it would be larger than 2048 pixels.
func (c Clip) Spritesheet(columns int) []byte {
	if len(c.Samples) == 0 {
		return nil
	}
	columns = min(max(columns, 1), len(c.Samples))
	rows := (len(c.Samples) + columns - 1) / columns
	size := c.Samples[0].Image.Rect.Size()
	all := fit(image.Pt(size.X*columns, size.Y*rows), sheetEdge)
	size = image.Pt(max(1, all.X/columns), max(1, all.Y/rows))
	sheet := image.NewRGBA(image.Rect(0, 0, size.X*columns, size.Y*rows))
	for i, s := range c.Samples {
		at := image.Pt(i%columns*size.X, i/columns*size.Y)
		draw.BiLinear.Scale(sheet, image.Rectangle{Min: at, Max: at.Add(size)}, s.Image, s.Image.Rect, draw.Src, nil)
	}
	return encode(sheet)
}

func encode(img *image.RGBA) []byte {
	var out bytes.Buffer
	// It fails only for writers that do, and beyond 65,535 pixels.
	_ = jpeg.Encode(&out, img, &jpeg.Options{Quality: quality})
	return out.Bytes()
}
