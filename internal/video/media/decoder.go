package media

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"image"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"
	"unicode"
)

// Limits of each decoder's process.
const (
	maxMemory     = 2 << 30  // bytes of address space
	maxCPUSeconds = 120      // which a busy machine does not use up, as it does a time
	maxAnswer     = 16 << 20 // bytes that ffprobe says
	maxComplaints = 4 << 10  // bytes
)

// inputs are the options with which ffmpeg reads a file of each type. With a demuxer by name it
// tries no other, such as playlists, which name more files.
var inputs = map[string][]string{
	// An edit list can hide frames, which some players show all the same.
	"video/mp4":  {"-f", "mov", "-ignore_editlist", "1"},
	"video/webm": {"-f", "matroska"},
}

// codecs are the decoders that may be used.
const codecs = "h264,hevc,av1,libdav1d,libaom-av1,vp8,vp9,mpeg4,aac,mp3,mp3float,opus,libopus,vorbis,flac"

// examineVideo has ffprobe decode everything, and then ffmpeg the frames that are to be samples:
// which they are is not known before.
func examineVideo(ctx context.Context, path, contentType string, samples int) (Clip, error) {
	input := slices.Concat([]string{
		"-hide_banner", "-loglevel", "error", "-protocol_whitelist", "file", "-codec_whitelist", codecs,
		"-max_pixels", fmt.Sprint(maxPixels), "-threads", "1",
	}, inputs[contentType], []string{"-i", "file:" + path})

	answer, err := run(ctx, maxAnswer, "ffprobe", append(slices.Clip(input), "-of", "json=compact=1", "-count_packets", "-show_entries", wanted,
		"-read_intervals", fmt.Sprintf("%%+#%d", maxPackets))...)
	if err != nil {
		return Clip{}, err
	}
	clip, times, err := readAnswer(answer)
	if err != nil {
		return Clip{}, err
	}
	clip.ContentType = contentType

	picks := spread(clip.Frames, samples)
	size := fit(image.Pt(clip.Width, clip.Height), sampleEdge)
	images, err := takeFrames(ctx, input, picks, size)
	if err != nil {
		return Clip{}, err
	}
	for i, pick := range picks {
		clip.Samples = append(clip.Samples, Sample{At: times[pick], Image: images[i]})
	}
	return clip, nil
}

// takeFrames has ffmpeg put frames below each other, as one picture, and cuts that apart.
func takeFrames(ctx context.Context, input []string, picks []int, size image.Point) ([]*image.RGBA, error) {
	chosen := make([]string, len(picks))
	for i, pick := range picks {
		chosen[i] = fmt.Sprintf("eq(n,%d)", pick)
	}
	filter := fmt.Sprintf("select='%s',scale=%d:%d,tile=1x%d", strings.Join(chosen, "+"), size.X, size.Y, len(picks))
	bytesEach := size.X * size.Y * 4
	pixels, err := run(ctx, bytesEach*len(picks), "ffmpeg", append(slices.Clip(input), "-nostdin", "-filter_threads", "1", "-map", "0:v:0", "-vf", filter,
		"-frames:v", "1", "-threads", "1", "-f", "rawvideo", "-pix_fmt", "rgba", "pipe:1")...)
	if err != nil {
		return nil, err
	}
	if len(pixels) != bytesEach*len(picks) {
		return nil, unreadable("decoding %d frames produced %d bytes, want %d", len(picks), len(pixels), bytesEach*len(picks))
	}
	out := make([]*image.RGBA, len(picks))
	for i := range out {
		out[i] = &image.RGBA{Pix: pixels[i*bytesEach:][:bytesEach:bytesEach], Stride: size.X * 4, Rect: image.Rectangle{Max: size}}
	}
	return out, nil
}

// CheckDecoder says what is missing to examine other videos than GIFs.
func CheckDecoder() error {
	_, errProbe := find("ffprobe")
	_, err := find("ffmpeg")
	return cmp.Or(errProbe, err)
}

func find(program string) (path string, err error) {
	if path, err = exec.LookPath(program); err != nil {
		err = fmt.Errorf("no decoder for videos: %w: install ffmpeg (Debian, Ubuntu: apt-get install ffmpeg)", err)
	}
	return path, err
}

// run gives what a program of ffmpeg writes. Its input may be made to break it: so it has limits,
// and no environment, which could have secrets.
func run(ctx context.Context, most int, program string, args ...string) ([]byte, error) {
	path, err := find(program)
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.Env = []string{}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = time.Second
	out, complaints := bounded{most: most}, bounded{most: maxComplaints}
	cmd.Stdout, cmd.Stderr = &out, &complaints
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", path, err)
	}
	limited := limit(cmd.Process.Pid)
	if limited != nil {
		cmd.Cancel()
	}
	err = cmd.Wait()
	switch complaint := firstLine(complaints.kept.String()); {
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case limited != nil:
		return nil, fmt.Errorf("set resource limits for %s: %w", path, limited)
	case out.over:
		return nil, unreadable("%s output exceeds %d bytes", program, most)
	case killed(err): // by whom is not known: by the kernel, maybe, for others' use of memory
		return nil, fmt.Errorf("%s was killed: try again", path)
	case complaint != "":
		return nil, unreadable("%s: %s", program, complaint)
	case err != nil:
		return nil, unreadable("%s: %v", program, err)
	}
	return out.kept.Bytes(), nil
}

func killed(err error) bool {
	var exit *exec.ExitError
	if !errors.As(err, &exit) {
		return false
	}
	status, ok := exit.Sys().(syscall.WaitStatus)
	return ok && status.Signaled() && status.Signal() == syscall.SIGKILL
}

// speaker stands before a complaint: the part of ffmpeg that has it, with its address.
var speaker = regexp.MustCompile(`^\[(\S+) @ 0x[0-9a-f]+\] `)

// firstLine is the first complaint, which the others follow from. Parts of it may come from the file.
func firstLine(complaints string) string {
	line, _, _ := strings.Cut(strings.TrimSpace(complaints), "\n")
	line = strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return '?'
		}
		return r
	}, speaker.ReplaceAllString(line, ""))
	if runes := []rune(line); len(runes) > 200 {
		line = string(runes[:200]) + "…"
	}
	return line
}

// bounded keeps the first bytes of what is written to it.
type bounded struct {
	kept bytes.Buffer // not embedded: io.Copy would bypass Write through ReadFrom
	most int
	over bool
}

func (b *bounded) Write(p []byte) (int, error) {
	room := b.most - b.kept.Len()
	b.over = b.over || len(p) > room
	b.kept.Write(p[:min(len(p), room)])
	return len(p), nil
}
