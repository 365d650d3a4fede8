package agent

import (
	"bytes"
	"image"
	"image/color/palette"
	"image/gif"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/video"
)

func TestEditor_AcceptsPaddedFrameCounts(t *testing.T) {
	for _, c := range []struct {
		fps, planned, rendered int
		valid                  bool
	}{{25, 57, 57, true}, {2, 9, 9, true}, {2, 9, 4, false}, {2, 9, 17, false}} {
		var clip gif.GIF
		for i := range c.rendered {
			frame := image.NewPaletted(image.Rect(0, 0, 8, 8), palette.WebSafe)
			frame.Pix = bytes.Repeat([]byte{byte(100 + i)}, len(frame.Pix))
			clip.Image, clip.Delay = append(clip.Image, frame), append(clip.Delay, 100/c.fps)
		}
		var encoded bytes.Buffer
		if err := gif.EncodeAll(&encoded, &clip); err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(t.TempDir(), "clip.gif")
		if err := os.WriteFile(path, encoded.Bytes(), 0o600); err != nil {
			t.Fatal(err)
		}
		_, failure, err := editor{}.Examine(t.Context(), path, &video.Plan{Size: "8x8", Seconds: 2, FPS: c.fps, Frames: c.planned})
		if err != nil || (failure == nil) != c.valid {
			t.Errorf("%+v: %+v, %v", c, failure, err)
		}
	}
}

func TestEditor_SaysWhyTheOutputIsUnplayable(t *testing.T) {
	path := filepath.Join(t.TempDir(), "out.mp4")
	if err := os.WriteFile(path, []byte("not a video"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, failure, err := editor{}.Examine(t.Context(), path, &video.Plan{Size: "8x8", Seconds: 2})
	if err != nil || failure == nil || !strings.Contains(failure.Message, "text/plain") || strings.Contains(failure.PublicMessage(), "text/plain") {
		t.Errorf("got %+v, %v", failure, err)
	}
}
