package main

import (
	"errors"
	"image"
	"image/color"
	"image/gif"
	"image/png"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/node/runner"
)

// greenPicture writes a solid green image, and returns its path.
func greenPicture(t *testing.T) string {
	t.Helper()
	img := image.NewNRGBA(image.Rect(0, 0, 30, 40))
	for i := range img.Pix {
		img.Pix[i] = []uint8{20, 200, 40, 255}[i%4]
	}
	path := filepath.Join(t.TempDir(), "image")
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(png.Encode(f, img), f.Close()); err != nil {
		t.Fatal(err)
	}
	return path
}

func withImage(path string) func(*runner.Order) {
	return func(o *runner.Order) { o.Inputs = map[string]string{"image": path} }
}

// The video starts with the input image, and has the same bytes at every world size and after a resume.
func TestInputImage_IsTheFirstFrame(t *testing.T) {
	setImage := withImage(greenPicture(t))
	params := shortParams(`,"verify_every":3`)
	first := runGang(t, t.Context(), 3, params, setImage, 4)
	want := first.requireVideo(t)
	pictures, err := gif.DecodeAll(strings.NewReader(want))
	if err != nil {
		t.Fatal(err)
	}
	colorOfFrame := func(frame int) color.NRGBA {
		return color.NRGBAModel.Convert(pictures.Image[frame].At(80, 10)).(color.NRGBA)
	}
	if c := colorOfFrame(0); c.R > 60 || c.G < 160 || c.B > 80 {
		t.Errorf("the first frame has the color %v, want the input image's green", c)
	}
	if c := colorOfFrame(4); c.B < c.G {
		t.Errorf("the last frame has the color %v, want the sky's blue", c)
	}
	if runGang(t, t.Context(), 1, params, setImage, 0).requireVideo(t) != want {
		t.Error("the video on one rank differs from that on three ranks")
	}
	resume := &runner.Resume{Step: 4}
	for rank, progress := range first.progress {
		c := progress.shards[0]
		resume.Shards = append(resume.Shards, runner.Shard{Rank: rank, Path: c.Path, SHA256: c.SHA256, Bytes: c.Bytes})
	}
	resumed := runGang(t, t.Context(), 2, params, func(o *runner.Order) { setImage(o); o.Resume = resume }, 0)
	if resumed.requireVideo(t) != want {
		t.Error("the resumed run's video differs from the uninterrupted run's")
	}
	var runErr *runner.Error
	without := runGang(t, t.Context(), 1, params, func(o *runner.Order) { o.Resume = resume }, 0)
	if !errors.As(without.errs[0], &runErr) || runErr.Class != runner.ClassBadCheckpoint {
		t.Errorf("resuming without the input image returned %v, want bad_checkpoint", without.errs[0])
	}
}

func TestInputImage_RejectsInvalidInputs(t *testing.T) {
	path := filepath.Join(t.TempDir(), "image")
	if err := os.WriteFile(path, []byte("a letter to the editor"), 0o600); err != nil {
		t.Fatal(err)
	}
	for wantMessage, inputs := range map[string]map[string]string{
		"JPEG, PNG, WebP or GIF": {"image": path},
		`"sound"`:                {"sound": path},
	} {
		o := runGang(t, t.Context(), 2, shortParams(""), func(o *runner.Order) { o.Inputs = inputs }, 0)
		var runErr *runner.Error
		if !errors.As(o.errs[0], &runErr) || runErr.Class != classBadParams || runErr.Retryable || !strings.Contains(runErr.Message, wantMessage) {
			t.Errorf("got %v, want an error with %q", o.errs[0], wantMessage)
		}
	}
}
