package moderation

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"image"
	"image/color"
	"image/gif"
	"image/jpeg"
	"image/png"
	"io"
	"net/http"
	"slices"

	"golang.org/x/image/draw"
	"golang.org/x/image/webp"
)

// ErrImage is wrapped by errors that say what is wrong with an image, for who sent it.
var ErrImage = errors.New("invalid image")

// Limits of an image. To decode one of so many pixels takes up to 0.8 GiB.
const (
	maxImageBytes = 10 << 20
	maxPixels     = 52_000_000
	// maxEdge bounds the buffers for scaling a very narrow image.
	maxEdge = 1 << 15
	// maxScans of a JPEG: each passes over all pixels, however few bytes it has. Usual are up to 10.
	maxScans = 100
	// shownEdge is up to how many pixels wide and high a classifier is shown a picture.
	shownEdge = 1024
)

// Picture is what is kept of an image to moderate it: it takes some 100 KB.
type Picture struct {
	ContentType   string
	Width, Height int

	looks looks
	jpeg  []byte
}

// Known is the entry of a list of known images that this one is found by. There is none where all of
// it has one colour, since that says nothing.
func (p Picture) Known(category string) (Known, error) {
	if !categoryRule.MatchString(category) {
		return Known{}, categoryError(category)
	}
	if len(p.looks) == 0 {
		return Known{}, errors.New("the image is too uniform in colour to fingerprint")
	}
	return Known{Fingerprint: Fingerprint(p.looks[0]), Category: category}, nil
}

// format is how images of a content type are read.
type format struct {
	config func(io.Reader) (image.Config, error)
	decode func(io.Reader) (image.Image, error)
}

// formats do not depend on what other packages have registered with package image.
var formats = map[string]format{
	"image/jpeg": {jpeg.DecodeConfig, jpeg.Decode},
	"image/png":  {png.DecodeConfig, png.Decode},
	"image/webp": {webp.DecodeConfig, webp.Decode},
	"image/gif":  {gif.DecodeConfig, gif.Decode}, // the first frame
}

// decoding is held by who decodes an image, since that takes much memory.
var decoding = make(chan struct{}, 1)

// ReadImage reads a JPEG, PNG, WebP or GIF of up to 10 MiB and 52 million pixels, whatever it is
// called. Its error wraps ErrImage where the image is at fault. Images are decoded one at a time;
// ctx ends the wait for that.
func ReadImage(ctx context.Context, r io.Reader) (Picture, error) {
	src, err := io.ReadAll(io.LimitReader(r, maxImageBytes+1))
	if err != nil {
		return Picture{}, fmt.Errorf("read an image: %w", err)
	}
	p, f, err := examine(src)
	if err != nil {
		return Picture{}, fmt.Errorf("%w: %w", ErrImage, err)
	}
	select {
	case decoding <- struct{}{}:
		defer func() { <-decoding }()
	case <-ctx.Done():
		return Picture{}, fmt.Errorf("wait to decode an image: %w", ctx.Err())
	}
	img, err := f.pixels(src)
	if err != nil {
		return Picture{}, fmt.Errorf("%w: corrupt or unsupported encoding: re-encode the image: %w", ErrImage, err)
	}
	img = opaque(img)
	p.looks = look(img)
	p.jpeg, err = shown(img)
	return p, err
}

// pixels decodes an image. Decoders have panicked before (GO-2026-5061), and a leader is not to fall
// for an image, nor the next one that gets it.
func (f format) pixels(src []byte) (img image.Image, err error) {
	defer func() {
		if fell := recover(); fell != nil {
			err = fmt.Errorf("the decoder panicked: %v", fell)
		}
	}()
	return f.decode(bytes.NewReader(src))
}

// examine refuses an image before any memory is taken for its pixels.
func examine(src []byte) (Picture, format, error) {
	p := Picture{ContentType: http.DetectContentType(src)}
	f, known := formats[p.ContentType]
	switch {
	case len(src) > maxImageBytes:
		return p, f, fmt.Errorf("the file exceeds %d MiB: reduce its size", maxImageBytes>>20)
	case !known:
		return p, f, errors.New("the format must be JPEG, PNG, WebP or GIF")
	}
	c, err := f.config(bytes.NewReader(src))
	if err != nil {
		return p, f, fmt.Errorf("corrupt or unsupported encoding: re-encode the image: %w", err)
	}
	p.Width = c.Width
	p.Height = c.Height
	limit := maxPixels
	if c.ColorModel == color.CMYKModel {
		limit /= 2 // it needs almost twice the memory
	}
	switch {
	case c.Width < 1 || c.Height < 1:
		return p, f, errors.New("the image has no pixels")
	case c.Width > limit/c.Height:
		return p, f, fmt.Errorf("%dx%d pixels exceed the limit of %d million: reduce the resolution", c.Width, c.Height, limit/1_000_000)
	case max(c.Width, c.Height) > maxEdge:
		return p, f, fmt.Errorf("%dx%d pixels exceed the limit of %d per edge: reduce the resolution", c.Width, c.Height, maxEdge)
	case p.ContentType == "image/jpeg" && scans(src) > maxScans:
		return p, f, fmt.Errorf("the JPEG has more than %d scans: re-encode the image", maxScans)
	}
	return p, f, nil
}

// scans counts the passes over the pixels of a JPEG, by its markers (ITU-T T.81, annex B).
func scans(src []byte) int {
	n := 0
	for i := 2; i+4 <= len(src); {
		switch marker := src[i+1]; {
		case src[i] != 0xff, marker == 0xff:
			i++ // data of a scan, or filling
		case marker == 0, marker >= 0xd0 && marker <= 0xd7:
			i += 2 // a byte 0xff, or a restart, in a scan
		case marker == 0xd9:
			return n
		default:
			if marker == 0xda {
				n++
			}
			i += 2 + int(src[i+2])<<8 + int(src[i+3])
		}
	}
	return n
}

// opaque takes the transparency from an image, as the loaders of models do: what it hides from
// people is seen.
func opaque(img image.Image) image.Image {
	switch img := img.(type) {
	case *image.NRGBA:
		for i := 3; i < len(img.Pix); i += 4 {
			img.Pix[i] = 0xff
		}
	case *image.NRGBA64:
		for i := 6; i < len(img.Pix); i += 8 {
			img.Pix[i] = 0xff
			img.Pix[i+1] = 0xff
		}
	case *image.NYCbCrA:
		return &img.YCbCr
	case *image.Paletted:
		img.Palette = slices.Clone(img.Palette)
		for i, c := range img.Palette {
			plain := color.NRGBAModel.Convert(c).(color.NRGBA)
			plain.A = 0xff
			img.Palette[i] = plain
		}
	}
	return img
}

// shown is an image as a classifier gets it.
func shown(img image.Image) ([]byte, error) {
	size := img.Bounds().Size()
	if longer := max(size.X, size.Y); longer > shownEdge {
		size = image.Pt(max(1, size.X*shownEdge/longer), max(1, size.Y*shownEdge/longer))
	}
	var out bytes.Buffer
	if err := jpeg.Encode(&out, scaled(img, size), &jpeg.Options{Quality: 85}); err != nil {
		return nil, fmt.Errorf("encode a picture of %v for the classifier: %w", size, err)
	}
	return out.Bytes(), nil
}

// scaled weighs all pixels: who takes some alone can be shown another picture than people see.
func scaled(img image.Image, to image.Point) *image.RGBA {
	out := image.NewRGBA(image.Rectangle{Max: to})
	draw.BiLinear.Scale(out, out.Bounds(), img, img.Bounds(), draw.Src, nil)
	return out
}
