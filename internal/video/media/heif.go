package media

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"image"
	"image/png"
	"iter"
	"os"
	"slices"
	"strconv"
)

// maxPadding is how many pixels an encoder may add to an edge to fill its last coding block.
const maxPadding = 64

// DecodeHEIF decodes a HEIC or AVIF image with ffmpeg, and returns its stored pixels with their
// orientation as an EXIF value. The error wraps ErrUnreadable if ffmpeg is missing or cannot decode it.
func DecodeHEIF(ctx context.Context, src []byte, pixelLimit int) (img image.Image, orientation int, err error) {
	size, orientation := HEIFProperties(src)
	switch {
	case size.X < 1 || size.Y < 1:
		return nil, 0, unreadable("the image has no size")
	case size.X > pixelLimit/size.Y:
		return nil, 0, unreadable("%dx%d pixels exceed the limit of %d million", size.X, size.Y, pixelLimit/1_000_000)
	case CheckDecoder() != nil:
		return nil, 0, unreadable("ffmpeg is not installed")
	}
	src = withoutOrientation(src)
	img, err = decodePrimary(ctx, src, size, pixelLimit)
	alpha, transparent := findAlpha(src)
	if err != nil || !transparent {
		return img, orientation, err
	}
	plane, err := decodePrimary(ctx, alpha.asPrimary(src), size, pixelLimit)
	if err != nil {
		return nil, 0, err
	}
	if plane.Bounds() != img.Bounds() {
		return nil, 0, unreadable("its transparency has another size than its colors")
	}
	return alpha.merge(img, plane), orientation, nil
}

// decodePrimary decodes the primary image of a HEIF file as RGB.
func decodePrimary(ctx context.Context, src []byte, size image.Point, pixelLimit int) (image.Image, error) {
	file, err := os.CreateTemp("", "gangd-image-*") // the demuxer needs a seekable file
	if err != nil {
		return nil, fmt.Errorf("buffer an image for ffmpeg: %w", err)
	}
	defer os.Remove(file.Name())
	_, err = file.Write(src)
	err = errors.Join(err, file.Close())
	if err != nil {
		return nil, fmt.Errorf("buffer an image for ffmpeg: %w", err)
	}
	out := &output{limit: 4 * pixelLimit}
	err = runFFmpeg(ctx, nil, []*output{{limit: maxLogBytes}, out},
		"-hide_banner", "-loglevel", "error", "-nostdin", "-protocol_whitelist", "file", "-codec_whitelist", codecs,
		"-max_pixels", strconv.Itoa(pixelLimit), "-threads", "1", "-noautorotate", "-f", "mov", "-i", "file:"+file.Name(),
		"-filter_threads", "1", "-filter_complex_threads", "1", "-frames:v", "1", "-threads", "1",
		"-c:v", "png", "-compression_level", "1", "-pix_fmt", "rgb24", "-f", "image2pipe", "pipe:4")
	if errors.Is(err, ErrUnreadable) || errors.Is(err, ErrNoDecoder) { // clients see this error, and ffmpeg's own can name the temporary file
		return nil, unreadable("ffmpeg failed to decode it")
	}
	if err != nil {
		return nil, err
	}
	// Phones store a photo as a grid of tiles, of which some versions of ffmpeg return only one.
	got, err := png.DecodeConfig(bytes.NewReader(out.data))
	if err != nil || max(size.X-got.Width, got.Width-size.X, size.Y-got.Height, got.Height-size.Y) >= maxPadding {
		return nil, unreadable("ffmpeg decoded %dx%d of %dx%d pixels", got.Width, got.Height, size.X, size.Y)
	}
	return png.Decode(bytes.NewReader(out.data))
}

// heifOrientations holds the EXIF orientation, indexed by mirroring (none, top to bottom, left to right) and by the
// counterclockwise quarter turns that precede it.
var heifOrientations = [3][4]int{{1, 8, 3, 6}, {4, 5, 2, 7}, {2, 7, 4, 5}}

// HEIFProperties returns the size of the largest image in a file, and its EXIF orientation. The file's thumbnails
// have the same orientation. Older versions of ffmpeg report neither value.
func HEIFProperties(src []byte) (size image.Point, orientation int) {
	var turns, mirror byte
	for kind, body := range boxes(propertyBoxes(src)) {
		switch {
		case kind == "ispe" && len(body) >= 12:
			if s := image.Pt(int(binary.BigEndian.Uint32(body[4:])), int(binary.BigEndian.Uint32(body[8:]))); s.X+s.Y > size.X+size.Y {
				size = s
			}
		case kind == "irot" && len(body) > 0:
			turns = max(turns, body[0]&3)
		case kind == "imir" && len(body) > 0:
			mirror = 1 + body[0]&1
		}
	}
	return size, heifOrientations[mirror][turns]
}

// withoutOrientation returns a copy with rotation and mirroring disabled, because ffmpeg 9 applies
// them to tiled images despite -noautorotate.
func withoutOrientation(src []byte) []byte {
	out := bytes.Clone(src)
	disableBoxes(propertyBoxes(out), "irot", "imir")
	return out
}

// disableBoxes turns consecutive boxes of some types into padding, in place.
func disableBoxes(data []byte, kinds ...string) {
	rest := data
	for kind, body := range boxes(data) {
		if slices.Contains(kinds, kind) {
			copy(rest[4:], "free")
		}
		rest = rest[8+len(body):]
	}
}

func metaBoxes(src []byte) []byte { return readFullBox(findBox(src, "meta")).rest }

func propertyBoxes(src []byte) []byte { return findBox(findBox(metaBoxes(src), "iprp"), "ipco") }

// boxes yields the type and body of consecutive ISO base media boxes, up to the first invalid one.
func boxes(data []byte) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		for len(data) >= 8 {
			size := int(binary.BigEndian.Uint32(data))
			if size < 8 || size > len(data) || !yield(string(data[4:8]), data[8:size]) {
				return
			}
			data = data[size:]
		}
	}
}

func findBox(data []byte, want string) []byte {
	for kind, body := range boxes(data) {
		if kind == want {
			return body
		}
	}
	return nil
}
