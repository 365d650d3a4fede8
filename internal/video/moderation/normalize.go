package moderation

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"image"
	"image/jpeg"
	"image/png"
	"io"

	"golang.org/x/image/draw"

	"github.com/gangd/gangd/internal/video"
	"github.com/gangd/gangd/internal/video/media"
)

const (
	// A normalized image's longer edge is at most as long as the video's. That limit is clamped to this range, in pixels.
	minEdgeLimit, maxEdgeLimit = 2048, 4096
	// stripPixels is the thickness of the strips that are scaled at a time. The scaler needs 32
	// bytes per pixel.
	stripPixels = 64
)

// Normalize converts an image to what moderation and runners see: upright, opaque, full-range RGB,
// scaled down for a video of the given size, and without metadata. The result is a PNG, or a JPEG if
// that would exceed 10 MiB. The error wraps ErrImage if the image is at fault.
func Normalize(ctx context.Context, src []byte, size video.Size) (content []byte, contentType string, err error) {
	return new(Reviewer).Normalize(ctx, src, size)
}

// Normalize is like the function Normalize, except that transparency cannot hide a blocked image from the review. If
// the image matches the block list once its transparent pixels are made opaque, the result is that opaque image. This
// is needed because the fingerprints that the first release computed include the colors of transparent pixels.
func (r *Reviewer) Normalize(ctx context.Context, src []byte, size video.Size) (content []byte, contentType string, err error) {
	decode := decodeHEIF
	if !video.IsHEIF(src) || len(src) > maxImageBytes {
		decode, err = decoderFor(src)
		if err != nil {
			return nil, "", err
		}
	}
	select {
	case decodeSlot <- struct{}{}:
		defer func() { <-decodeSlot }()
	case <-ctx.Done():
		return nil, "", fmt.Errorf("wait to decode an image: %w", ctx.Err())
	}
	img, orientation, err := decode(ctx, src)
	if err != nil {
		return nil, "", err
	}
	edge := min(max(minEdgeLimit, size.Width, size.Height), maxEdgeLimit)
	out := shrink(img, edge)
	if o, ok := img.(interface{ Opaque() bool }); ok && len(r.config.Images) > 0 && !o.Opaque() {
		revealed := shrink(opaque(img), edge)
		if _, listed := fingerprintsOf(revealed).match(r.config.Images, r.config.MaxDistance); listed {
			out = revealed
		}
	}
	return encodeWithinLimit(upright(out, orientation))
}

// ReadNormalized reads an image as moderation would see it in a request.
func ReadNormalized(ctx context.Context, r io.Reader) (Picture, error) {
	src, err := io.ReadAll(io.LimitReader(r, maxImageBytes+1))
	if err != nil {
		return Picture{}, fmt.Errorf("read an image: %w", err)
	}
	src, _, err = Normalize(ctx, src, video.Size{})
	if err != nil {
		return Picture{}, err
	}
	return ReadImage(ctx, bytes.NewReader(src))
}

// decoder returns an image's stored pixels and its EXIF orientation.
type decoder func(ctx context.Context, src []byte) (image.Image, int, error)

// decoderFor validates an image's header, and returns the decoder for its format. Oversized images are thus refused
// before they wait for decodeSlot.
func decoderFor(src []byte) (decoder, error) {
	header, f, err := checkHeader(src)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrImage, err)
	}
	return func(_ context.Context, src []byte) (image.Image, int, error) {
		img, err := f.decodeSafely(src)
		if err == nil && img.Bounds().Empty() {
			err = errors.New("the first frame is empty")
		}
		if err != nil {
			return nil, 0, fmt.Errorf("%w: corrupt or unsupported encoding: re-encode the image: %w", ErrImage, err)
		}
		if header.ContentType == "image/webp" {
			expandRange(img)
		}
		return img, exifOrientation(src, header.ContentType), nil
	}, nil
}

func decodeHEIF(ctx context.Context, src []byte) (image.Image, int, error) {
	img, orientation, err := media.DecodeHEIF(ctx, src, maxPixels)
	if errors.Is(err, media.ErrUnreadable) {
		err = fmt.Errorf("%w: the server cannot decode this HEIC or AVIF file: convert it to JPEG or PNG (%w)", ErrImage, err)
	}
	return img, orientation, err
}

// expandRange converts lossy WebP's BT.601 limited range to the full range that package image assumes.
func expandRange(img image.Image) {
	stretch := func(plane []byte, from, to, span float32) {
		for i, v := range plane {
			plane[i] = byte(min(max((float32(v)-from)*255/span+to+0.5, 0), 255))
		}
	}
	switch img := img.(type) {
	case *image.NYCbCrA:
		expandRange(&img.YCbCr)
	case *image.YCbCr:
		stretch(img.Y, 16, 0, 219)
		stretch(img.Cb, 128, 128, 224)
		stretch(img.Cr, 128, 128, 224)
	}
}

// shrink composites img on white and limits its longer edge.
func shrink(img image.Image, edge int) *image.RGBA {
	from := img.Bounds().Size()
	longer := max(from.X, from.Y)
	if longer <= edge {
		out := image.NewRGBA(image.Rectangle{Max: from})
		drawOnWhite(out, img, 0)
		return out
	}
	to := image.Pt(max(1, from.X*edge/longer), max(1, from.Y*edge/longer))

	strip := image.NewRGBA(image.Rect(0, 0, from.X, stripPixels))
	narrow := image.NewRGBA(image.Rect(0, 0, to.X, from.Y))
	scaler := draw.BiLinear.NewScaler(to.X, stripPixels, from.X, stripPixels)
	for y := 0; y < from.Y; y += stripPixels {
		drawOnWhite(strip, img, y)
		scaler.Scale(narrow, image.Rect(0, y, to.X, y+stripPixels), strip, strip.Rect, draw.Src, nil)
	}
	out := image.NewRGBA(image.Rectangle{Max: to})
	scaler = draw.BiLinear.NewScaler(stripPixels, to.Y, stripPixels, from.Y)
	for x := 0; x < to.X; x += stripPixels {
		end := min(x+stripPixels, to.X)
		scaler.Scale(out, image.Rect(x, 0, end, to.Y), narrow, image.Rect(x, 0, end, from.Y), draw.Src, nil)
	}
	return out
}

// drawOnWhite fills dst with the rows of src from firstRow on.
func drawOnWhite(dst *image.RGBA, src image.Image, firstRow int) {
	draw.Draw(dst, dst.Rect, image.White, image.Point{}, draw.Src)
	draw.Draw(dst, dst.Rect, src, src.Bounds().Min.Add(image.Pt(0, firstRow)), draw.Over)
}

func encodeWithinLimit(img *image.RGBA) (content []byte, contentType string, err error) {
	var out bytes.Buffer
	contentType = "image/png"
	err = (&png.Encoder{CompressionLevel: png.BestSpeed}).Encode(&out, img)
	for quality := 95; err == nil && out.Len() > maxImageBytes && quality > 0; quality -= 20 {
		out.Reset()
		contentType = "image/jpeg"
		err = jpeg.Encode(&out, img, &jpeg.Options{Quality: quality})
	}
	return out.Bytes(), contentType, err
}
