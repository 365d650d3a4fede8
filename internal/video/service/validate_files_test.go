package service

import (
	"bytes"
	"image"
	"image/color/palette"
	"image/gif"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/video"
	"github.com/gangd/gangd/internal/video/media"
)

func TestValidation_AcceptsPaddedFrameCounts(t *testing.T) {
	for _, c := range []struct {
		fps, planned, rendered int
		valid                  bool
	}{{25, 57, 57, true}, {2, 9, 9, true}, {2, 9, 4, false}, {2, 9, 17, false}} {
		var clip gif.GIF
		for i := range c.rendered {
			frame := image.NewPaletted(image.Rect(0, 0, 8, 8), palette.WebSafe)
			frame.Pix = bytes.Repeat([]byte{byte(100 + i)}, len(frame.Pix))
			clip.Image = append(clip.Image, frame)
			clip.Delay = append(clip.Delay, 100/c.fps)
		}
		var encoded bytes.Buffer
		if err := gif.EncodeAll(&encoded, &clip); err != nil {
			t.Fatal(err)
		}
		failure, err := validateFile(t, encoded.Bytes(), video.Plan{Size: "8x8", Seconds: 2, FPS: c.fps, Frames: c.planned})
		if err != nil || (failure == nil) != c.valid {
			t.Errorf("%+v: %+v, %v", c, failure, err)
		}
	}
}

func TestValidation_ReportsWhyOutputIsUnplayable(t *testing.T) {
	failure, err := validateFile(t, []byte("not a video"), video.Plan{Size: "8x8", Seconds: 2})
	if err != nil || failure == nil || !strings.Contains(failure.Message, "text/plain") || strings.Contains(failure.PublicMessage(), "text/plain") {
		t.Errorf("failure = %+v, %v; want the content type in the operator's message only", failure, err)
	}
}

func validateFile(t *testing.T, content []byte, plan video.Plan) (*video.Failure, error) {
	h := newHarness(t)
	stored, err := h.blobs.PutContent(t.Context(), "artifacts/", bytes.NewReader(content), ".mp4", "video/mp4")
	if err != nil {
		t.Fatal(err)
	}
	s, _ := h.elect()
	s.cfg.Inspect = media.Inspect
	var out video.Inspected
	id := video.ID("video_" + strings.Repeat("a", 26))
	err = New(s.cfg).validate(t.Context(), video.Inspect{ID: id, Gang: id.GangID(), Plan: plan, Node: "origin", Output: video.Files{Video: stored}}, new(validationProgress), &out)
	return out.Failure, err
}
