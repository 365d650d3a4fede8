package media

import (
	"bytes"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"time"
)

//go:generate ffmpeg -y -f lavfi -i testsrc2=s=32x32:r=4:d=1 -pix_fmt yuv420p -crf 35 -bsf:v filter_units=remove_types=6 -fflags +bitexact -movflags +faststart selftest.mp4
//go:embed selftest.mp4
var testClip []byte

// SelfTest checks that this host can inspect an H.264 video.
func SelfTest(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, 20*time.Second, errors.New("ffmpeg did not finish in 20s"))
	defer cancel()
	want := Want{Width: 32, Height: 32, Seconds: 1, Frames: 4}
	c, err := decodeVideo(ctx, bytes.NewReader(testClip), mp4, newGrid(Options{Want: want}))
	if errors.Is(err, ErrUnreadable) { // the host is at fault
		return fmt.Errorf("%w: decode a test video: %v", ErrNoDecoder, err)
	} else if err != nil {
		return fmt.Errorf("decode a test video: %w", err)
	}
	if defects := c.defects(want); len(defects) > 0 {
		return fmt.Errorf("%w: ffmpeg decoded a test video incorrectly: %s", ErrNoDecoder, defects[0].Text)
	}
	return nil
}
