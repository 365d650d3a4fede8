package video

import (
	"bytes"
	"context"
	"errors"
	"image/gif"
	"image/png"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
)

// testStream returns a stream in which a bright square crosses a gradient.
func testStream(frames int) Stream {
	s := Stream{Width: 128, Height: 72, FPS: 12}
	for n := range frames {
		f := Frame{Width: 32, Height: 18, Pixels: make([]float32, 32*18*channels)}
		for i := range 32 * 18 {
			x, y := i%32, i/32
			p := f.Pixels[channels*i:]
			p[0] = 0.05
			p[1] = float32(y) / 36
			p[2] = float32(x) / 40
			if x/4 == n && y/6 == 1 {
				p[0] = 0.9
				p[1] = 0.1
				p[2] = 0.05
			}
		}
		s.Frames = append(s.Frames, f)
	}
	return s
}

// mustWrite writes the stream, and returns the artifact and the contents of the video and the thumbnail.
func mustWrite(t *testing.T, s Stream) (Artifact, []byte, []byte) {
	t.Helper()
	artifact, err := Write(t.Context(), filepath.Join(t.TempDir(), "out"), s)
	if err != nil {
		t.Fatal(err)
	}
	movie, err := os.ReadFile(artifact.Path)
	if err != nil {
		t.Fatal(err)
	}
	thumbnail, err := os.ReadFile(artifact.Thumbnail)
	if err != nil {
		t.Fatal(err)
	}
	left, err := os.ReadDir(filepath.Dir(artifact.Path))
	if err != nil || len(left) != 2 {
		t.Errorf("the directory holds %v, %v; want two files", left, err)
	}
	return artifact, movie, thumbnail
}

func TestMP4_IsDeterministicAndStartsWithItsIndex(t *testing.T) {
	if _, err := FindFFmpeg(); err != nil {
		t.Fatal(err)
	}
	artifact, movie, thumbnail := mustWrite(t, testStream(8))
	if artifact.ContentType != "video/mp4" || filepath.Base(artifact.Path) != "video.mp4" {
		t.Errorf("the artifact %+v has the wrong content type or file name", artifact)
	}
	if _, again, _ := mustWrite(t, testStream(8)); !bytes.Equal(movie, again) {
		t.Error("encoding the same frames twice gave different bytes")
	}
	index := bytes.Index(movie, []byte("moov"))
	data := bytes.Index(movie, []byte("mdat"))
	if index < 0 || data < index || !bytes.Contains(movie, []byte("avc1")) {
		t.Errorf("moov at %d, mdat at %d: want an H.264 file with its index first", index, data)
	}
	img, err := png.Decode(bytes.NewReader(thumbnail))
	if err != nil || img.Bounds().Dx() != 128 || img.Bounds().Dy() != 72 {
		t.Errorf("thumbnail: %v, %v", img.Bounds(), err)
	}
}

// Many players assume limited-range BT.709 whatever the tags say.
func TestMP4_IsTaggedLimitedRange(t *testing.T) {
	for light, wantLuma := range map[float32]int{0: 16, 2: 235} { // black and white in ITU-R BT.709
		flat := Frame{Width: 32, Height: 18, Pixels: slices.Repeat([]float32{light}, 32*18*channels)}
		artifact, _, _ := mustWrite(t, Stream{Width: 128, Height: 72, FPS: 12, Frames: []Frame{flat}})

		tags, err := exec.Command("ffprobe", "-v", "error", "-show_entries", "stream=pix_fmt,color_range,color_space",
			"-of", "csv=p=0", artifact.Path).Output()
		if want := "yuv420p,tv,bt709\n"; err != nil || string(tags) != want {
			t.Errorf("the tags are %q, %v; want %q", tags, err, want)
		}
		planes, err := exec.Command("ffmpeg", "-v", "error", "-i", artifact.Path, "-f", "rawvideo", "-").Output()
		if err != nil {
			t.Fatal(err)
		}
		if luma := int(planes[0]); luma != wantLuma {
			t.Errorf("light %v has the luma %d, want %d", light, luma, wantLuma)
		}
	}
}

func TestWrite_FallsBackToGIFWithoutFFmpeg(t *testing.T) {
	t.Setenv("PATH", "")
	artifact, movie, _ := mustWrite(t, testStream(8))
	if artifact.ContentType != "image/gif" || filepath.Base(artifact.Path) != "video.gif" {
		t.Errorf("the artifact %+v has the wrong content type or file name", artifact)
	}
	if _, again, _ := mustWrite(t, testStream(8)); !bytes.Equal(movie, again) {
		t.Error("encoding the same frames twice gave different bytes")
	}
	g, err := gif.DecodeAll(bytes.NewReader(movie))
	if err != nil || len(g.Image) != 8 {
		t.Fatalf("decoded %d frames, %v", len(g.Image), err)
	}
	delay := 0
	for _, d := range g.Delay {
		delay += d
	}
	if want := 100 * 8 / 12; delay != want {
		t.Errorf("the GIF lasts %d hundredths of a second, want %d", delay, want)
	}
	r, gr, b, _ := g.Image[3].At(3*16+8, 36).RGBA() // inside the square
	if r>>8 < 200 || gr>>8 > 130 || b>>8 > 100 {
		t.Errorf("the square is %d, %d, %d; want red", r>>8, gr>>8, b>>8)
	}
}

func TestWrite_ShrinksOnlyLargeGIFs(t *testing.T) {
	t.Setenv("PATH", "")
	for width, want := range map[int]int{640: 640, 1280: 1280, 1920: 1280} {
		s := testStream(1)
		s.Width = width
		s.Height = width * 9 / 16
		_, movie, _ := mustWrite(t, s)
		g, err := gif.DecodeConfig(bytes.NewReader(movie))
		if err != nil || g.Width != want || g.Height != want*9/16 {
			t.Errorf("width %d: got %dx%d, %v", width, g.Width, g.Height, err)
		}
	}
}

func TestWrite_ReportsErrors(t *testing.T) {
	if _, err := Write(t.Context(), t.TempDir(), Stream{Width: 64, Height: 64, FPS: 1}); err == nil {
		t.Error("a video without frames was written")
	}
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Write(t.Context(), file, testStream(1)); err == nil {
		t.Error("Write succeeded although its directory is a regular file")
	}
	if _, err := FindFFmpeg(); err != nil {
		return
	}
	reason := errors.New("enough")
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(reason)
	dir := t.TempDir()
	if _, err := Write(ctx, dir, testStream(2)); !errors.Is(err, reason) {
		t.Errorf("Write with a cancelled context returned %v, want the cancellation's cause", err)
	}
	if left, _ := filepath.Glob(filepath.Join(dir, "video*")); len(left) > 0 {
		t.Errorf("a cancelled encoding left %v", left)
	}
}

func TestScale(t *testing.T) {
	flat := Frame{Width: 16, Height: 9, Pixels: make([]float32, 16*9*channels)}
	for i := range flat.Pixels {
		flat.Pixels[i] = 0.25
	}
	for _, size := range [][2]int{{64, 36}, {40, 100}, {8, 4}, {1, 1}} {
		for i, v := range flat.Scale(size[0], size[1]).Pixels {
			if math.Abs(float64(v)-0.25) > 1e-6 {
				t.Fatalf("%v: value %d of a flat frame is %v", size, i, v)
			}
		}
	}
	f := testStream(1).Frames[0]
	back := f.Scale(128, 72).Scale(32, 18)
	for i := range f.Pixels {
		if math.Abs(float64(back.Pixels[i]-f.Pixels[i])) > 0.12 {
			t.Fatalf("value %d changed from %v to %v after scaling up and back down", i, f.Pixels[i], back.Pixels[i])
		}
	}
}

func TestTone_IncreasesAndCompressesHighlights(t *testing.T) {
	last := -1
	for i := range 2001 {
		light := float32(i) / 1000
		v := int(tone(light, 0.5))
		if v < last {
			t.Fatalf("tone decreases at light %v", light)
		}
		last = v
	}
	for light, want := range map[float32]uint8{-1: 0, 0: 0, 0.2140: 127, 0.5: 188, 2: 255, 99: 255, float32(math.NaN()): 0} {
		if got := tone(light, 0.5); max(got, want)-min(got, want) > 1 {
			t.Errorf("light %v has tone %d, want %d", light, got, want)
		}
	}
	if tone(1, 0.5) == 255 {
		t.Error("light 1 maps to 255, which leaves no range for brighter light")
	}
}
