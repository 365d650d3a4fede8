package media

import (
	"context"
	"errors"
	"fmt"
	"image"
	"io"
	"net/http"
	"os"
	"time"

	"golang.org/x/image/draw"
)

// ErrUnreadable is wrapped where the file is no video, or a damaged one: trying again is of no use.
var ErrUnreadable = errors.New("unreadable media")

// Limits on what is decoded. Models make far less.
const (
	maxTime    = 30 * time.Minute // of all of it: a busy machine takes long, and what hangs takes for ever
	maxPixels  = 4096 * 4096      // of a frame
	maxPackets = 50_000           // of pictures and sound: ten minutes at 60 frames a second
	maxLength  = 24 * time.Hour

	maxSamples = 64
	// sampleEdge is the longest edge of a sample, in pixels.
	sampleEdge = 640
)

// Clip is what was found in a file.
type Clip struct {
	ContentType   string // video/mp4, video/webm or image/gif
	Width, Height int    // in pixels, as it is shown
	Frames        int
	Duration      time.Duration
	Samples       []Sample // in their order; the first frame and the last are among them
}

// Sample is one frame, made smaller.
type Sample struct {
	At    time.Duration
	Image *image.RGBA // at most 640 pixels on its longer edge, and opaque
}

// Examine decodes all of a video, and takes as many samples of it, 2 to 64, evenly spread; a video of
// fewer frames has one of each. What the file is counts by its content, not by its name. Errors wrap
// ErrUnreadable where the file is at fault.
func Examine(ctx context.Context, path string, samples int) (Clip, error) {
	if samples < 2 || samples > maxSamples {
		return Clip{}, fmt.Errorf("examine %s: %d samples requested, want 2 to %d", path, samples, maxSamples)
	}
	ctx, cancel := context.WithTimeoutCause(ctx, maxTime, fmt.Errorf("decoding timed out after %v", maxTime))
	defer cancel()
	clip, err := examine(ctx, path, samples)
	if err != nil {
		return Clip{}, fmt.Errorf("examine %s: %w", path, err)
	}
	return clip, nil
}

func examine(ctx context.Context, path string, samples int) (Clip, error) {
	if info, err := os.Stat(path); err != nil {
		return Clip{}, err
	} else if !info.Mode().IsRegular() { // to open a pipe may take for ever
		return Clip{}, unreadable("not a regular file")
	}
	file, err := os.Open(path)
	if err != nil {
		return Clip{}, err
	}
	defer file.Close()
	head := make([]byte, 512)
	n, err := io.ReadFull(file, head)
	if err != nil && err != io.EOF && err != io.ErrUnexpectedEOF {
		return Clip{}, err
	}
	switch kind := http.DetectContentType(head[:n]); kind {
	case "image/gif":
		return examineGIF(ctx, file, samples)
	case "video/mp4", "video/webm":
		return examineVideo(ctx, path, kind, samples)
	default:
		return Clip{}, unreadable("the content type is %s, want MP4, WebM or GIF", kind)
	}
}

func unreadable(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrUnreadable, fmt.Sprintf(format, args...))
}

// spread picks at most so many frames of a video, with the first and the last one.
func spread(frames, most int) []int {
	out := make([]int, min(frames, most))
	for i := range out {
		if i > 0 {
			out[i] = (i*(frames-1) + (len(out)-1)/2) / (len(out) - 1)
		}
	}
	return out
}

// fit makes a size smaller where an edge is longer than that.
func fit(size image.Point, edge int) image.Point {
	longer := max(size.X, size.Y)
	if longer <= edge {
		return size
	}
	return image.Pt(max(1, size.X*edge/longer), max(1, size.Y*edge/longer))
}

// scaled is a copy of a picture in another size.
func scaled(img *image.RGBA, size image.Point) *image.RGBA {
	out := image.NewRGBA(image.Rectangle{Max: size})
	draw.BiLinear.Scale(out, out.Rect, img, img.Rect, draw.Src, nil)
	return out
}
