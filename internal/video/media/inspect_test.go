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
	"math/bits"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// generateVideo renders a small video from an ffmpeg filter source, and returns its path.
func generateVideo(t *testing.T, name, source string, extraArgs ...string) string {
	t.Helper()
	if _, err := exec.LookPath("ffmpeg"); err != nil {
		t.Fatalf("%v: install it (Debian, Ubuntu: apt-get install ffmpeg)", err)
	}
	path := filepath.Join(t.TempDir(), name)
	args := append([]string{"-nostdin", "-loglevel", "error", "-f", "lavfi", "-i", source + ",format=yuv420p"}, extraArgs...)
	if out, err := exec.Command("ffmpeg", append(args, "-threads", "1", path)...).CombinedOutput(); err != nil {
		t.Fatalf("ffmpeg %q: %v\n%s", args, err, out)
	}
	return path
}

func writeFile(t *testing.T, name string, content []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func readFile(t *testing.T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func openFile(t *testing.T, path string) *os.File {
	t.Helper()
	file, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { file.Close() })
	return file
}

func decodeFile(t *testing.T, path string) (clip, error) {
	return decode(t.Context(), openFile(t, path), newGrid(Options{}))
}

// inspectFile inspects a file after unlinking it, as nodes do.
func inspectFile(t *testing.T, path string, o Options) Report {
	t.Helper()
	file := openFile(t, path)
	os.Remove(path)
	r, err := Inspect(t.Context(), file, o)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func decodeJPEG(t *testing.T, b []byte) image.Image {
	t.Helper()
	img, err := jpeg.Decode(bytes.NewReader(b))
	if err != nil {
		t.Fatal(err)
	}
	return img
}

// brighteningSource is a one-second source in which each of ten frames is 20 levels brighter than the previous one.
const brighteningSource = "color=black:s=96x54:r=10:d=1,geq=lum='16+20*N':cb=128:cr=128"

func TestDecode_ReadsPropertiesAndSamples(t *testing.T) {
	for _, c := range []struct {
		path, codec string
	}{
		{generateVideo(t, "a.mp4", brighteningSource, "-c:v", "libx264", "-metadata", "comment=frame:1 pts:5 \nStream mapping:\n"+frameLog), "h264"},
		{generateVideo(t, "sound.mp4", brighteningSource, "-f", "lavfi", "-i", "sine=d=1", "-c:v", "libx264", "-c:a", "aac", "-movflags", "+faststart"), "h264"},
		{generateVideo(t, "a.webm", brighteningSource, "-c:v", "libvpx"), "vp8"},
		{generateVideo(t, "webm.txt", brighteningSource, "-c:v", "libvpx", "-f", "webm"), "vp8"},
	} {
		got, err := decodeFile(t, c.path)
		if err != nil {
			t.Error(err)
			continue
		}
		if got.codec != c.codec || got.size.X != 96 || got.size.Y != 54 || got.frames != 10 || got.duration != time.Second || len(got.stills) != 3 {
			t.Errorf("%s: %s, %dx%d, %d frames, %v, %d samples", filepath.Base(c.path), got.codec, got.size.X, got.size.Y, got.frames, got.duration, len(got.stills))
			continue
		}
		for i, frame := range []int{0, 5, 9} {
			s := got.stills[i]
			brightness := int(s.icon.RGBAAt(48, 27).G)
			want := frame * 20 * 255 / 219
			if s.at != time.Duration(frame)*100*time.Millisecond || brightness < want-8 || brightness > want+8 {
				t.Errorf("%s: sample %d is at %v with brightness %d; want frame %d with brightness %d", filepath.Base(c.path), i, s.at, brightness, frame, want)
			}
		}
	}
}

func TestInspect_CreatesThumbnailAndSpritesheet(t *testing.T) {
	movie := readFile(t, generateVideo(t, "a.mp4", "testsrc2=s=1280x720:r=16:d=1,fade=in:0:8", "-preset", "ultrafast"))
	matrix := movie[bytes.LastIndex(movie, []byte("tkhd"))+44:]
	binary.Encode(matrix, binary.BigEndian, []int32{0, 1 << 16, 0, -1 << 16, 0}) // a quarter turn
	for _, length := range []float64{1, 0} {                                     // ffmpeg makes the spritesheet only if the length is known
		r := inspectFile(t, writeFile(t, "a", movie), Options{Want: Want{720, 1280, length, 16}, Images: true, Fingerprints: true})
		if len(r.Faults) > 0 {
			t.Fatal(r.Faults)
		}
		thumbnail := decodeJPEG(t, r.Thumbnail)
		sheet := decodeJPEG(t, r.Spritesheet)
		if thumbnail.Bounds().Max != image.Pt(360, 640) || sheet.Bounds().Max != image.Pt(1152, 2048) || Fingerprints(thumbnail) == nil {
			t.Errorf("thumbnail %v, spritesheet %v; want a non-blank 360x640, and 1152x2048", thumbnail.Bounds(), sheet.Bounds())
		}
		last := r.Samples[len(r.Samples)-1]
		tile := sheet.(*image.YCbCr).SubImage(image.Rect(864, 1536, 1152, 2048))
		for _, img := range []image.Image{decodeJPEG(t, last.JPEG), tile} {
			if d := bits.OnesCount64(Fingerprints(img)[0] ^ last.Fingerprints[0]); d > 4 {
				t.Errorf("the fingerprint of the last frame at %v differs by %d bits", img.Bounds(), d)
			}
		}
	}
}

func TestInspect_RejectsAmbiguousVideos(t *testing.T) {
	small := readFile(t, generateVideo(t, "a.h264", brighteningSource, "-bf", "0"))
	joined := func(filter string) string {
		both := writeFile(t, "a.h264", slices.Concat(small, readFile(t, generateVideo(t, "b.h264", brighteningSource, "-bf", "0", "-vf", filter))))
		return generateVideo(t, "a.mp4", brighteningSource, "-i", both, "-map", "1", "-c", "copy")
	}
	for want, path := range map[string]string{
		"no video track":    generateVideo(t, "a.mp4", brighteningSource, "-f", "lavfi", "-i", "sine=d=1", "-vn"),
		"declared duration": generateVideo(t, "a.mp4", brighteningSource, "-f", "lavfi", "-i", "sine=d=3"),
		"2 video tracks":    generateVideo(t, "a.mp4", brighteningSource, "-map", "0", "-map", "0"),
		"96x54 to 64x36":    joined("scale=64:36"),
		"format changes":    joined("format=yuv444p"),
		"whitelist":         generateVideo(t, "a.mp4", brighteningSource, "-c:v", "mpeg2video"),
	} {
		if _, err := decodeFile(t, path); !errors.Is(err, ErrUnreadable) || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func TestInspect_SeesFramesBehindAnEditList(t *testing.T) {
	path := generateVideo(t, "b.mp4", brighteningSource, "-ss", "0.5", "-i", generateVideo(t, "a.mp4", brighteningSource, "-preset", "ultrafast"), "-map", "1", "-c", "copy")
	if c, err := decodeFile(t, path); err != nil || c.frames != 10 {
		t.Errorf("decoded %d frames, %v; want 10", c.frames, err)
	}
}

// mp4Header is the start of an MP4 file.
const mp4Header = "\x00\x00\x00\x14ftypmp42\x00\x00\x00\x00mp42"

const playlist = "#EXTM3U\n#EXT-X-MEDIA-SEQUENCE:0\n#EXTINF:1.0,\nfile:///etc/passwd\n#EXT-X-ENDLIST\n"

func TestDecode_RejectsOtherFileTypes(t *testing.T) {
	for name, c := range map[string]struct{ content, wantMessage string }{
		"empty.mp4":    {"", "text/plain"},
		"text.mp4":     {"a white boat sails on the sea", "text/plain"},
		"list.mp4":     {playlist, "text/plain"},
		"list.m3u8":    {playlist, "text/plain"},
		"behind.mp4":   {mp4Header + playlist, "ffmpeg: "},
		"concat.mp4":   {"ffconcat version 1.0\nfile /etc/passwd\n", "text/plain"},
		"head.mp4":     {mp4Header, "ffmpeg: "},
		"head.webm":    {"\x1a\x45\xdf\xa3" + strings.Repeat("\x00", 100), "ffmpeg: "},
		"picture.gif":  {"\x89PNG\x0d\x0a\x1a\x0a", "image/png"},
		"movie.gif":    {"GIF89a", "truncated"},
		"-version.mp4": {mp4Header, "ffmpeg: "},
	} {
		_, err := decodeFile(t, writeFile(t, name, []byte(c.content)))
		if !errors.Is(err, ErrUnreadable) || !strings.Contains(err.Error(), c.wantMessage) || strings.ContainsAny(err.Error(), "\n\x00") {
			t.Errorf("%s: %v, want one line with %q", name, err, c.wantMessage)
		}
	}
}

func TestDecode_RejectsTruncatedAndCorruptVideos(t *testing.T) {
	moving := "testsrc2=s=96x54:r=10:d=2"
	mp4 := generateVideo(t, "a.mp4", moving, "-c:v", "libx264", "-movflags", "+faststart")
	parts := map[string][]byte{}
	for name, path := range map[string]string{"mp4": mp4, "webm": generateVideo(t, "a.webm", moving, "-c:v", "libvpx")} {
		whole := readFile(t, path)
		for _, percent := range []int{10, 50, 95} {
			parts[fmt.Sprintf("%d %% of a %s", percent, name)] = whole[:len(whole)*percent/100]
		}
		hole := bytes.Clone(whole)
		clear(hole[len(hole)/2:][:len(hole)/8])
		parts["a "+name+" with a hole"] = hole
	}
	// ffmpeg itself accepts a file that is truncated at a frame boundary.
	out, err := exec.Command("ffprobe", "-v", "error", "-show_entries", "packet=size,pos", "-of", "csv=p=0", mp4).Output()
	if err != nil {
		t.Fatal(err)
	}
	var size, at int
	if _, err := fmt.Sscanf(strings.Split(string(out), "\n")[11], "%d,%d", &size, &at); err != nil {
		t.Fatal(err)
	}
	parts["12 frames of an mp4"] = readFile(t, mp4)[:at+size]

	for name, part := range parts {
		if got, err := decodeFile(t, writeFile(t, "a", part)); !errors.Is(err, ErrUnreadable) {
			t.Errorf("%s: %d frames, %v; want ErrUnreadable", name, got.frames, err)
		}
	}
}

func TestDecode_AcceptsFramesThatLastHours(t *testing.T) {
	long := generateVideo(t, "long.mp4", "testsrc2=s=96x54:r=1/36000", "-frames:v", "2", "-c:v", "libx264")
	got, err := decodeFile(t, long)
	if err != nil || got.frames != 2 || got.duration < 10*time.Hour {
		t.Errorf("got %d frames in %v, %v; want 2 frames in at least ten hours", got.frames, got.duration, err)
	}
}

func TestDecode_HandlesOnlyGIFsWithoutFFmpeg(t *testing.T) {
	t.Setenv("PATH", "")
	_, err := decodeFile(t, writeFile(t, "a.mp4", []byte(mp4Header)))
	if err == nil || errors.Is(err, ErrUnreadable) || !strings.Contains(err.Error(), "apt-get install ffmpeg") {
		t.Errorf("decoding an MP4 = %v, want advice to install ffmpeg", err)
	}
	if CheckDecoder() == nil {
		t.Error("CheckDecoder succeeded without ffmpeg")
	}
	if _, err := decodeFile(t, writeFile(t, "a.gif", encodeGIF(t, testFrames...))); err != nil {
		t.Errorf("decoding a GIF without ffmpeg = %v, want nil", err)
	}
}

// The fake ffmpeg starts a child process, and neither exits. Both hold a pipe open.
func TestInspect_CancellationKillsTheDecoder(t *testing.T) {
	dir := t.TempDir()
	pipe := filepath.Join(dir, "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	script := fmt.Sprintf("#!/bin/sh\nexec 3>%s\nsleep 1000 &\necho up >&3\nwait\n", pipe)
	if err := os.WriteFile(filepath.Join(dir, "ffmpeg"), []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)
	movie := openFile(t, writeFile(t, "a.mp4", []byte(mp4Header)))
	errCancelled := errors.New("enough")
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	ended := make(chan error, 1)
	go func() {
		_, err := Inspect(ctx, movie, Options{})
		ended <- err
	}()
	reader, err := os.Open(pipe)
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	if _, err := io.ReadFull(reader, make([]byte, len("up\n"))); err != nil {
		t.Fatal(err)
	}
	cancel(errCancelled)
	if err := <-ended; !errors.Is(err, errCancelled) || errors.Is(err, ErrUnreadable) {
		t.Errorf("Inspect = %v, want the cause of the cancellation", err)
	}
	if err := reader.SetReadDeadline(time.Now().Add(30 * time.Second)); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadAll(reader); err != nil {
		t.Errorf("a decoder process survived the cancellation: %v", err)
	}
}

func TestInspect_BrokenFFmpegIsNotErrUnreadable(t *testing.T) {
	realFFmpeg, _ := exec.LookPath("ffmpeg")
	passesSelfTest := "[ -p /dev/stdin ] && exec " + realFFmpeg + ` "$@"; `
	movie := writeFile(t, "a.mp4", testClip)
	for _, script := range []string{
		"echo error while loading shared libraries >&2; exit 127",
		"echo No such filter: tile >&2; exit 1",
		"exit 0",
		passesSelfTest + "echo 'Decoder (codec hevc) not found for input stream #0:0' >&2; exit 1",
		passesSelfTest + "echo Immediate exit requested >&2; exit 255",
		passesSelfTest + "kill -9 $$",
	} {
		path := writeFile(t, "ffmpeg", []byte("#!/bin/sh\n"+script))
		os.Chmod(path, 0o700)
		t.Setenv("PATH", filepath.Dir(path))
		killed := strings.HasSuffix(script, "255") || strings.HasSuffix(script, "$$") // a retry may succeed
		if _, err := decodeFile(t, movie); err == nil || errors.Is(err, ErrUnreadable) || errors.Is(err, ErrNoDecoder) == killed {
			t.Errorf("%s: %v", script, err)
		}
	}
}

func TestRunFFmpeg_StopsAtTheOutputLimit(t *testing.T) {
	err := runFFmpeg(t.Context(), nil, []*output{{limit: maxLogBytes}, {limit: 10}}, "-f", "lavfi", "-i", "color", "-f", "rawvideo", "pipe:4")
	if !errors.Is(err, ErrUnreadable) || !strings.Contains(err.Error(), "10 bytes") {
		t.Error(err)
	}
}

func TestInspect_KeepsBT709Colors(t *testing.T) {
	path := generateVideo(t, "a.mp4", "color=0x30c030:s=64x64:r=16:d=1,format=rgb24,scale=out_color_matrix=bt709", "-colorspace", "bt709")
	c, err := decode(t.Context(), openFile(t, path), newGrid(Options{Want: Want{Seconds: 1}}))
	if err != nil {
		t.Fatal(err)
	}
	for name, img := range map[string]image.Image{"sample": decodeJPEG(t, c.stills[0].jpeg), "icon": c.stills[0].icon, "sheet": decodeJPEG(t, c.sheet)} {
		if _, green, _, _ := img.At(8, 8).RGBA(); green>>8 < 0xc0-6 || green>>8 > 0xc0+6 {
			t.Errorf("the %s has green %#x, want 0xc0", name, green>>8)
		}
	}
}

func TestRunFFmpeg_CrashIsErrUnreadable(t *testing.T) {
	path := writeFile(t, "ffmpeg", []byte("#!/bin/sh\nulimit -c 0; [ $OPENBLAS_NUM_THREADS = 1 ] && kill -SEGV $$"))
	os.Chmod(path, 0o700)
	t.Setenv("PATH", filepath.Dir(path))
	if err := runFFmpeg(t.Context(), nil, nil); !errors.Is(err, ErrUnreadable) || !strings.Contains(err.Error(), "crashed") {
		t.Error(err)
	}
}
