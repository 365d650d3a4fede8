package media

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"image"
	"io"
	"net/http"
	"os"
	"time"
)

// ErrUnreadable means that a file is not a video, or is corrupt. Retrying does not help.
var ErrUnreadable = errors.New("unreadable media")

// Limits on what is decoded. They are far above what models produce.
const (
	inspectTimeout = 30 * time.Minute // for all of Inspect; long enough for a busy machine, so it only catches hangs
	maxPixels      = 4096 * 4096      // per frame
	maxPackets     = 50_000           // video and audio packets together: ten minutes at 60 fps
	maxLength      = 24 * time.Hour
)

// DefaultInterval is the default of Options.Interval.
const DefaultInterval = 500 * time.Millisecond

// Options configure Inspect.
type Options struct {
	Want Want
	// Interval is the length of the shortest scene that is certain to be sampled. 0 means DefaultInterval.
	Interval time.Duration
	// Images and Fingerprints select whether each sample includes its JPEG and its fingerprints. If neither is set,
	// the report has no samples.
	Images, Fingerprints bool
}

// Sample is a frame for moderation.
type Sample struct {
	At           time.Duration
	JPEG         []byte // at most 640 pixels on its longer edge
	Fingerprints []uint64
}

// Report describes a readable video. If it has defects in Faults, it has no samples or images.
type Report struct {
	Codec                  string // as ffmpeg names it
	Faults, Warnings       []Defect
	Samples                []Sample
	Thumbnail, Spritesheet []byte // JPEG
}

// Inspect validates and samples an MP4, WebM or GIF file. The error wraps ErrUnreadable only if the file is
// at fault. After any other error, another host may succeed.
func Inspect(ctx context.Context, file *os.File, o Options) (Report, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, inspectTimeout, fmt.Errorf("decoding timed out after %v", inspectTimeout))
	defer cancel()
	g := newGrid(o)
	c, err := decode(ctx, file, g)
	if err != nil {
		return Report{}, err
	}
	r := Report{Codec: c.codec, Faults: c.defects(o.Want)}
	if len(r.Faults) > 0 {
		return r, nil
	}
	r.Warnings = c.warnings()
	r.Thumbnail = c.thumbnail()
	if g.step > cmp.Or(o.Interval, DefaultInterval) {
		r.Warnings = append(r.Warnings, Defect{SparseSamples, "The video is too long to be sampled at the configured interval."})
	}
	for _, s := range c.stills {
		sample := Sample{At: s.at}
		if o.Images {
			sample.JPEG = s.jpeg
		}
		if o.Fingerprints {
			sample.Fingerprints = Fingerprints(s.icon)
		}
		if o.Images || o.Fingerprints {
			r.Samples = append(r.Samples, sample)
		}
	}
	r.Spritesheet, err = c.spritesheet()
	return r, err
}

// clip is a decoded video.
type clip struct {
	codec, pixelFormat string
	size               image.Point // as displayed
	frames             int
	duration           time.Duration
	stills             []still // in order, and never empty
	sheet              []byte  // the spritesheet, if ffmpeg made it
}

// still is a sampled frame.
type still struct {
	at   time.Duration
	jpeg []byte
	icon *image.RGBA // iconEdge pixels square, for checks and fingerprints
}

func decode(ctx context.Context, file *os.File, g grid) (clip, error) {
	head := make([]byte, 512)
	n, err := file.ReadAt(head, 0)
	if err != nil && err != io.EOF {
		return clip{}, err
	}
	kind := http.DetectContentType(head[:n])
	switch {
	case kind == "image/gif":
		return decodeGIF(ctx, file, g)
	case demuxers[kind] == "":
		return clip{}, unreadable("the content type is %s, want MP4, WebM or GIF", kind)
	case kind == mp4 && isTruncatedMP4(file):
		return clip{}, unreadable("the MP4 is truncated")
	}
	c, err := decodeVideo(ctx, file, kind, g)
	if errors.Is(err, ErrUnreadable) { // a broken ffmpeg rejects every file, so rule that out
		err = cmp.Or(SelfTest(ctx), err)
	}
	return c, err
}

func unreadable(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrUnreadable, fmt.Sprintf(format, args...))
}
