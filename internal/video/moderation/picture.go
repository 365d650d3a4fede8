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

// ErrImage means that an image is invalid. The message of an error that wraps it is meant for the client.
var ErrImage = errors.New("invalid image")

// Limits of an image. Decoding one of maxPixels takes up to 0.8 GiB.
const (
	maxImageBytes = 10 << 20
	maxPixels     = 52_000_000
	// maxEdge bounds the buffers for scaling a very narrow image.
	maxEdge = 1 << 15
	// maxScans limits the scans of a JPEG. Each one passes over all pixels, however few bytes it has. Normal files
	// have up to 10.
	maxScans = 100
	// classifierEdge limits the width and height of the images sent to a classifier, in pixels.
	classifierEdge = 1024
)

// Picture holds an image's fingerprints and a downscaled copy, for moderation. It takes about 100 KB.
type Picture struct {
	ContentType   string
	Width, Height int

	fingerprints fingerprints
	jpeg         []byte
}

// Known returns the list entry that blocks this image. It fails for an image of uniform color, which has no fingerprint.
func (p Picture) Known(category string) (Known, error) {
	if !categoryPattern.MatchString(category) {
		return Known{}, categoryError(category)
	}
	if len(p.fingerprints) == 0 {
		return Known{}, errors.New("the image is too uniform in colour to fingerprint")
	}
	return Known{Fingerprint: Fingerprint(p.fingerprints[0]), Category: category}, nil
}

// format holds the decoding functions for a content type.
type format struct {
	config func(io.Reader) (image.Config, error)
	decode func(io.Reader) (image.Image, error)
}

// formats lists the supported formats explicitly, so that it does not depend on what is registered with package image.
var formats = map[string]format{
	"image/jpeg": {jpeg.DecodeConfig, jpeg.Decode},
	"image/png":  {png.DecodeConfig, png.Decode},
	"image/webp": {webp.DecodeConfig, webp.Decode},
	"image/gif":  {gif.DecodeConfig, gif.Decode}, // the first frame
}

// decodeSlot is a semaphore that allows one image to be decoded at a time, because decoding takes much memory.
var decodeSlot = make(chan struct{}, 1)

// ReadImage reads a JPEG, PNG, WebP or GIF of up to 10 MiB and 52 million pixels, and detects the format from the
// content. The error wraps ErrImage if the image is invalid. Images are decoded one at a time, and ctx cancels the
// wait.
func ReadImage(ctx context.Context, r io.Reader) (Picture, error) {
	src, err := io.ReadAll(io.LimitReader(r, maxImageBytes+1))
	if err != nil {
		return Picture{}, fmt.Errorf("read an image: %w", err)
	}
	p, f, err := checkHeader(src)
	if err != nil {
		return Picture{}, fmt.Errorf("%w: %w", ErrImage, err)
	}
	select {
	case decodeSlot <- struct{}{}:
		defer func() { <-decodeSlot }()
	case <-ctx.Done():
		return Picture{}, fmt.Errorf("wait to decode an image: %w", ctx.Err())
	}
	img, err := f.decodeSafely(src)
	if err != nil {
		return Picture{}, fmt.Errorf("%w: corrupt or unsupported encoding: re-encode the image: %w", ErrImage, err)
	}
	img = opaque(img)
	p.fingerprints = fingerprintsOf(img)
	p.jpeg, err = encodeForClassifier(img)
	return p, err
}

// decodeSafely decodes an image, and converts a panic to an error. Decoders have had such bugs (GO-2026-5061), and one
// image must not crash the leader and then each of its successors.
func (f format) decodeSafely(src []byte) (img image.Image, err error) {
	defer func() {
		if panicked := recover(); panicked != nil {
			err = fmt.Errorf("the decoder panicked: %v", panicked)
		}
	}()
	return f.decode(bytes.NewReader(src))
}

// checkHeader validates an image's format and size before any memory is allocated for its pixels.
func checkHeader(src []byte) (Picture, format, error) {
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
	case p.ContentType == "image/jpeg" && countScans(src) > maxScans:
		return p, f, fmt.Errorf("the JPEG has more than %d scans: re-encode the image", maxScans)
	}
	return p, f, nil
}

// countScans counts the scans of a JPEG by its markers (ITU-T T.81, annex B).
func countScans(src []byte) int {
	n := 0
	for i := 2; i+4 <= len(src); {
		switch marker := src[i+1]; {
		case src[i] != 0xff, marker == 0xff:
			i++ // scan data, or a fill byte
		case marker == 0, marker >= 0xd0 && marker <= 0xd7:
			i += 2 // an escaped 0xff or a restart marker, inside a scan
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

// opaque discards an image's alpha channel, as the image loaders of models do. That reveals anything that
// transparency hides.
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

// encodeForClassifier downscales an image, and encodes it as a JPEG.
func encodeForClassifier(img image.Image) ([]byte, error) {
	size := img.Bounds().Size()
	if longer := max(size.X, size.Y); longer > classifierEdge {
		size = image.Pt(max(1, size.X*classifierEdge/longer), max(1, size.Y*classifierEdge/longer))
	}
	var out bytes.Buffer
	if err := jpeg.Encode(&out, scaled(img, size), &jpeg.Options{Quality: 85}); err != nil {
		return nil, fmt.Errorf("encode a picture of %v for the classifier: %w", size, err)
	}
	return out.Bytes(), nil
}

// scaled resizes an image with a filter that weighs all pixels. A filter that skips pixels can be tricked into
// producing a different image than people see.
func scaled(img image.Image, to image.Point) *image.RGBA {
	out := image.NewRGBA(image.Rectangle{Max: to})
	draw.BiLinear.Scale(out, out.Bounds(), img, img.Bounds(), draw.Src, nil)
	return out
}
