// Package mediatest generates full-size videos for tests and benchmarks.
package mediatest

import (
	"fmt"
	"os/exec"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/video/media"
)

// Clip describes an H.264 video with film grain and AAC sound.
type Clip struct {
	Name                                  string
	Width, Height, FPS, Seconds, Megabits int
	Preset                                string // the x264 preset; ultrafast turns off CABAC and deblocking, and decodes two to three times as fast
}

// Clips are a typical video and a final render.
var Clips = []Clip{{"720p", 1280, 720, 24, 5, 5, "veryfast"}, {"1080p60", 1920, 1080, 60, 20, 12, "veryfast"}}

// Want returns the request that the clip satisfies.
func (c Clip) Want() media.Want {
	return media.Want{Width: c.Width, Height: c.Height, Seconds: float64(c.Seconds), Frames: c.FPS * c.Seconds}
}

// Write generates the clip by looping one second, and returns its temporary path.
func (c Clip) Write(t testing.TB) string {
	second, path := t.TempDir()+"/second.mp4", t.TempDir()+"/clip.mp4"
	source := fmt.Sprintf("testsrc2=s=%dx%d:r=%d:d=1,noise=alls=8:allf=t", c.Width, c.Height, c.FPS)
	rate := fmt.Sprint(c.Megabits, "M")
	FFmpeg(t, "-f", "lavfi", "-i", source, "-preset", c.Preset, "-b:v", rate, "-maxrate", rate, "-bufsize", rate, "-pix_fmt", "yuv420p", second)
	FFmpeg(t, "-stream_loop", fmt.Sprint(c.Seconds-1), "-i", second, "-f", "lavfi", "-i", fmt.Sprint("sine=d=", c.Seconds), "-c:v", "copy", path)
	return path
}

// FFmpeg runs ffmpeg, and returns the CPU time that it used.
func FFmpeg(t testing.TB, args ...string) time.Duration {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "ffmpeg", append([]string{"-nostdin", "-loglevel", "error"}, args...)...)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("ffmpeg %q: %v\n%s", args, err, out)
	}
	return cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
}
