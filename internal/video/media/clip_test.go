package media

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"image"
	"image/jpeg"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// made has ffmpeg make a small video of a source, as ffmpeg's filters describe it.
func made(t *testing.T, name, source string, more ...string) string {
	t.Helper()
	if _, err := exec.LookPath("ffmpeg"); err != nil {
		t.Fatalf("%v: install it (Debian, Ubuntu: apt-get install ffmpeg)", err)
	}
	path := filepath.Join(t.TempDir(), name)
	args := append([]string{"-nostdin", "-loglevel", "error", "-f", "lavfi", "-i", source}, more...)
	if out, err := exec.Command("ffmpeg", append(args, "-threads", "1", "-pix_fmt", "yuv420p", path)...).CombinedOutput(); err != nil {
		t.Fatalf("ffmpeg %q: %v\n%s", args, err, out)
	}
	return path
}

func written(t *testing.T, name string, content []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func content(t *testing.T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// brighter is a second in which each of ten frames is 20 brighter than the one before.
const brighter = "color=black:s=96x54:r=10:d=1,geq=lum='16+20*N':cb=128:cr=128"

func TestWhatIsInAVideo(t *testing.T) {
	for _, c := range []struct {
		path, contentType string
	}{
		{made(t, "a.mp4", brighter, "-c:v", "libx264"), "video/mp4"},
		{made(t, "sound.mp4", brighter, "-f", "lavfi", "-i", "sine=d=1", "-c:v", "libx264", "-c:a", "aac", "-movflags", "+faststart"), "video/mp4"},
		{made(t, "a.webm", brighter, "-c:v", "libvpx"), "video/webm"},
		{made(t, "webm.txt", brighter, "-c:v", "libvpx", "-f", "webm"), "video/webm"},
	} {
		got, err := Examine(t.Context(), c.path, 4)
		if err != nil {
			t.Error(err)
			continue
		}
		if got.ContentType != c.contentType || got.Width != 96 || got.Height != 54 || got.Frames != 10 || got.Duration != time.Second || len(got.Samples) != 4 {
			t.Errorf("%s: %s, %dx%d, %d frames, %v, %d samples", filepath.Base(c.path), got.ContentType, got.Width, got.Height, got.Frames, got.Duration, len(got.Samples))
			continue
		}
		for i, frame := range []int{0, 3, 6, 9} {
			s := got.Samples[i]
			bright, want := int(s.Image.RGBAAt(48, 27).G), frame*20*255/219
			if s.At != time.Duration(frame)*100*time.Millisecond || bright < want-8 || bright > want+8 {
				t.Errorf("%s: sample %d is at %v, and %d bright; want frame %d, and %d", filepath.Base(c.path), i, s.At, bright, frame, want)
			}
		}
	}
}

func TestSamplesOfALargeVideoAreSmaller(t *testing.T) {
	got, err := Examine(t.Context(), made(t, "tall.mp4", "testsrc2=s=720x1280:r=4:d=0.5", "-c:v", "libx264", "-preset", "ultrafast"), 64)
	if err != nil {
		t.Fatal(err)
	}
	if len(got.Samples) != 2 || got.Samples[1].Image.Rect.Size() != image.Pt(360, 640) || got.Height != 1280 {
		t.Errorf("%d samples, %v, of %dx%d", len(got.Samples), got.Samples[0].Image.Rect, got.Width, got.Height)
	}
}

// head is what MP4s begin with.
const head = "\x00\x00\x00\x14ftypmp42\x00\x00\x00\x00mp42"

const playlist = "#EXTM3U\n#EXT-X-MEDIA-SEQUENCE:0\n#EXTINF:1.0,\nfile:///etc/passwd\n#EXT-X-ENDLIST\n"

func TestFilesThatAreNoVideo(t *testing.T) {
	for name, c := range map[string]struct{ content, says string }{
		"empty.mp4":    {"", "text/plain"},
		"text.mp4":     {"a white boat sails on the sea", "text/plain"},
		"list.mp4":     {playlist, "text/plain"},
		"list.m3u8":    {playlist, "text/plain"},
		"behind.mp4":   {head + playlist, "ffprobe: "},
		"concat.mp4":   {"ffconcat version 1.0\nfile /etc/passwd\n", "text/plain"},
		"head.mp4":     {head, "ffprobe: "},
		"head.webm":    {"\x1a\x45\xdf\xa3" + strings.Repeat("\x00", 100), "ffprobe: "},
		"picture.gif":  {"\x89PNG\x0d\x0a\x1a\x0a", "image/png"},
		"movie.gif":    {"GIF89a", "truncated"},
		"-version.mp4": {head, "ffprobe: "},
	} {
		_, err := Examine(t.Context(), written(t, name, []byte(c.content)), 4)
		if !errors.Is(err, ErrUnreadable) || !strings.Contains(err.Error(), c.says) || strings.ContainsAny(err.Error(), "\n\x00") {
			t.Errorf("%s: %v, want one line with %q", name, err, c.says)
		}
	}
	if _, err := Examine(t.Context(), t.TempDir(), 4); !errors.Is(err, ErrUnreadable) {
		t.Errorf("a directory: %v", err)
	}
	if _, err := Examine(t.Context(), "/none", 4); !errors.Is(err, os.ErrNotExist) || errors.Is(err, ErrUnreadable) {
		t.Errorf("no file: %v", err)
	}
}

func TestAVideoThatIsCutOffOrDamaged(t *testing.T) {
	moving := "testsrc2=s=96x54:r=10:d=2"
	mp4 := made(t, "a.mp4", moving, "-c:v", "libx264", "-movflags", "+faststart")
	parts := map[string][]byte{}
	for name, path := range map[string]string{"mp4": mp4, "webm": made(t, "a.webm", moving, "-c:v", "libvpx")} {
		whole := content(t, path)
		for _, percent := range []int{10, 50, 95} {
			parts[fmt.Sprintf("%d %% of a %s", percent, name)] = whole[:len(whole)*percent/100]
		}
		hole := bytes.Clone(whole)
		clear(hole[len(hole)/2:][:len(hole)/8])
		parts["a "+name+" with a hole"] = hole
	}
	// The decoder has nothing against a file that ends after a frame.
	out, err := exec.Command("ffprobe", "-v", "error", "-show_entries", "packet=size,pos", "-of", "csv=p=0", mp4).Output()
	if err != nil {
		t.Fatal(err)
	}
	var size, at int
	if _, err := fmt.Sscanf(strings.Split(string(out), "\n")[11], "%d,%d", &size, &at); err != nil {
		t.Fatal(err)
	}
	parts["12 frames of an mp4"] = content(t, mp4)[:at+size]

	for name, part := range parts {
		if got, err := Examine(t.Context(), written(t, "a", part), 4); !errors.Is(err, ErrUnreadable) {
			t.Errorf("%s: %d frames, %v", name, got.Frames, err)
		}
	}
}

func TestAnMP4ThatClaimsTenHours(t *testing.T) {
	movie := content(t, made(t, "a.mp4", brighter, "-c:v", "libx264"))
	for _, box := range []string{"mvhd", "mdhd"} { // type, version, two dates, ticks a second, ticks
		fields := movie[bytes.Index(movie, []byte(box))+16:]
		binary.BigEndian.PutUint32(fields[4:], 36000*binary.BigEndian.Uint32(fields))
	}
	if _, err := Examine(t.Context(), written(t, "a.mp4", movie), 4); !errors.Is(err, ErrUnreadable) || !strings.Contains(err.Error(), "36000.0 s") {
		t.Errorf("frames for a second: %v", err)
	}

	long := made(t, "long.mp4", "testsrc2=s=96x54:r=1/36000", "-frames:v", "2", "-c:v", "libx264")
	got, err := Examine(t.Context(), long, 4)
	if err != nil || got.Frames != 2 || got.Duration < 10*time.Hour {
		t.Errorf("two frames in ten hours: %d, %v, %v", got.Frames, got.Duration, err)
	}
}

func TestWithoutFFmpeg(t *testing.T) {
	t.Setenv("PATH", "")
	_, err := Examine(t.Context(), written(t, "a.mp4", []byte(head)), 4)
	if err == nil || errors.Is(err, ErrUnreadable) || !strings.Contains(err.Error(), "apt-get install ffmpeg") {
		t.Errorf("got %v", err)
	}
	if CheckDecoder() == nil {
		t.Error("nothing is missing")
	}
	if _, err := Examine(t.Context(), written(t, "a.gif", animation(t, boat...)), 4); err != nil {
		t.Errorf("a GIF needs none: %v", err)
	}
}

// The decoder here is one that starts another process, and neither ends. Both hold a pipe open.
func TestDecodersEndWithTheirContext(t *testing.T) {
	dir := t.TempDir()
	pipe := filepath.Join(dir, "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	script := fmt.Sprintf("#!/bin/sh\nexec 3>%s\nsleep 1000 &\necho up >&3\nwait\n", pipe)
	if err := os.WriteFile(filepath.Join(dir, "ffprobe"), []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)
	movie := written(t, "a.mp4", []byte(head))
	enough := errors.New("enough")
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	ended := make(chan error, 1)
	go func() {
		_, err := Examine(ctx, movie, 4)
		ended <- err
	}()
	held, err := os.Open(pipe)
	if err != nil {
		t.Fatal(err)
	}
	defer held.Close()
	if _, err := io.ReadFull(held, make([]byte, len("up\n"))); err != nil {
		t.Fatal(err)
	}
	cancel(enough)
	if err := <-ended; !errors.Is(err, enough) || errors.Is(err, ErrUnreadable) {
		t.Errorf("it ends with %v", err)
	}
	if err := held.SetReadDeadline(time.Now().Add(30 * time.Second)); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadAll(held); err != nil {
		t.Errorf("a process lives on: %v", err)
	}
}

func TestPicturesThatGoWithAVideo(t *testing.T) {
	fades, err := Examine(t.Context(), made(t, "a.mp4", "testsrc2=s=96x54:r=10:d=1,fade=in:0:5,fade=out:5:5", "-c:v", "libx264"), 5)
	if err != nil {
		t.Fatal(err)
	}
	picture := func(b []byte) image.Image {
		t.Helper()
		img, err := jpeg.Decode(bytes.NewReader(b))
		if err != nil {
			t.Fatal(err)
		}
		return img
	}
	most := func(img image.Image) (bright uint32) {
		for y := range img.Bounds().Dy() {
			for x := range img.Bounds().Dx() {
				_, g, _, _ := img.At(x, y).RGBA()
				bright = max(bright, g>>8)
			}
		}
		return bright
	}
	if img := picture(fades.Thumbnail()); img.Bounds().Size() != image.Pt(96, 54) || most(img) < 200 {
		t.Errorf("the thumbnail has %v, and is %d bright", img.Bounds(), most(img))
	}
	for columns, want := range map[int]image.Point{0: {96, 270}, 2: {192, 162}, 5: {480, 54}, 100: {480, 54}} {
		if got := picture(fades.Spritesheet(columns)).Bounds().Size(); got != want {
			t.Errorf("5 samples in %d columns: %v, want %v", columns, got, want)
		}
	}
	var large Clip
	for range maxSamples {
		large.Samples = append(large.Samples, Sample{Image: image.NewRGBA(image.Rect(0, 0, 640, 360))})
	}
	for _, columns := range []int{1, 8, 64} {
		if got := picture(large.Spritesheet(columns)).Bounds(); got.Dx() > sheetEdge || got.Dy() > sheetEdge {
			t.Errorf("64 samples in %d columns: %v", columns, got)
		}
	}
	if (Clip{}).Thumbnail() != nil || (Clip{}).Spritesheet(3) != nil {
		t.Error("there are pictures of nothing")
	}
}

func TestSamplesAreSpread(t *testing.T) {
	for _, c := range []struct {
		frames, most int
		want         []int
	}{{1, 8, []int{0}}, {2, 8, []int{0, 1}}, {9, 3, []int{0, 4, 8}}, {40, 4, []int{0, 13, 26, 39}}, {41, 2, []int{0, 40}}} {
		if got := spread(c.frames, c.most); !slices.Equal(got, c.want) {
			t.Errorf("%d of %d: %v, want %v", c.most, c.frames, got, c.want)
		}
	}
}
