package video

import (
	"bytes"
	"errors"
	"fmt"
	"image"
	"image/color"
	_ "image/gif" // registers the supported image formats
	_ "image/jpeg"
	_ "image/png"

	"golang.org/x/image/draw"
	_ "golang.org/x/image/webp"
)

// maxPixels limits the size of an input image, and so the memory needed to decode it.
const maxPixels = 25_000_000

// ReadPicture decodes a JPEG, PNG, WebP or GIF into a frame of width x height pixels. The frame is later stretched to
// a video of the given shape, so the image is first center-cropped to that aspect ratio. Transparent pixels become
// white.
func ReadPicture(data []byte, width, height int, shape image.Point) (Frame, error) {
	config, kind, err := image.DecodeConfig(bytes.NewReader(data))
	switch {
	case err != nil:
		return Frame{}, fmt.Errorf("the format must be JPEG, PNG, WebP or GIF: %w", err)
	case config.Width < 1 || config.Height < 1:
		return Frame{}, errors.New("the image has no pixels")
	case config.Width > maxPixels/config.Height:
		return Frame{}, fmt.Errorf("%dx%d pixels exceed the limit of %d million", config.Width, config.Height, maxPixels/1_000_000)
	}
	picture, _, err := image.Decode(bytes.NewReader(data))
	if err != nil {
		return Frame{}, fmt.Errorf("corrupt %s: %w", kind, err)
	}
	small := image.NewRGBA(image.Rect(0, 0, width, height))
	draw.Draw(small, small.Bounds(), image.NewUniform(color.White), image.Point{}, draw.Src)
	draw.CatmullRom.Scale(small, small.Bounds(), picture, centerCrop(picture.Bounds(), shape), draw.Over, nil)
	f := Frame{width, height, make([]float32, 0, width*height*channels)}
	for i := 0; i < len(small.Pix); i += 4 {
		f.Pixels = append(f.Pixels, sRGBToLight[small.Pix[i]], sRGBToLight[small.Pix[i+1]], sRGBToLight[small.Pix[i+2]])
	}
	return f, nil
}

// centerCrop returns the largest centered rectangle that has the aspect ratio of shape.
func centerCrop(bounds image.Rectangle, shape image.Point) image.Rectangle {
	size := bounds.Size()
	if size.X*shape.Y > size.Y*shape.X {
		size.X = max(1, size.Y*shape.X/shape.Y)
	} else {
		size.Y = max(1, size.X*shape.Y/shape.X)
	}
	corner := bounds.Min.Add(bounds.Size().Sub(size).Div(2))
	return image.Rectangle{Min: corner, Max: corner.Add(size)}
}
