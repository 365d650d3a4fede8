package media

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"time"
	"unicode"
)

// Limits of each ffmpeg process.
const (
	maxMemoryBytes = 2 << 30  // bytes of address space
	maxCPUSeconds  = 120      // CPU time, because a busy machine would exceed a wall-clock limit
	maxLogBytes    = 32 << 20 // bytes
	maxStderrBytes = 4 << 10  // bytes
)

// codecs lists the decoders that ffmpeg may use.
const codecs = "h264,hevc,av1,libdav1d,libaom-av1,vp8,vp9,mpeg4,aac,mp3,mp3float,opus,libopus,vorbis,flac"

var (
	// ErrNoDecoder means that ffmpeg is missing or broken, or was built without the file's codec.
	ErrNoDecoder = errors.New("no decoder for videos")
	// noDecoder matches the errors of ffmpeg 4 to 6, of later versions, and of builds without a software AV1 decoder.
	noDecoder = regexp.MustCompile(`(Decoder \(codec|no decoder found for:) (` + strings.ReplaceAll(codecs, ",", "|") + `)\b|hardware accelerated AV1`)
)

// environment is ffmpeg's entire environment. It inherits nothing, because this process's environment may hold secrets.
var environment = []string{
	// These libraries reserve address space for each CPU or thread. OpenBLAS spins forever if it cannot.
	"OPENBLAS_NUM_THREADS=1", "OMP_NUM_THREADS=1", "MALLOC_ARENA_MAX=1",
	"FFREPORT=file=/dev/fd/3:level=32", // the info log, which leaves stderr for errors
}

// CheckDecoder returns an error if ffmpeg is not on the PATH. Only GIFs can be inspected without it.
func CheckDecoder() error {
	if _, err := exec.LookPath("ffmpeg"); err != nil {
		return fmt.Errorf("%w: %w: install ffmpeg (Debian, Ubuntu: apt-get install ffmpeg)", ErrNoDecoder, err)
	}
	return nil
}

// runFFmpeg runs ffmpeg on untrusted input. The outputs receive file descriptors 3 and up. The first output is ffmpeg's log.
func runFFmpeg(ctx context.Context, stdin io.Reader, outputs []*output, args ...string) error {
	if err := CheckDecoder(); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stderr := &output{limit: maxStderrBytes}
	cmd := exec.CommandContext(ctx, "ffmpeg", args...)
	cmd.Env = environment
	cmd.Stdin = stdin
	cmd.Stderr = stderr
	cmd.WaitDelay = 10 * time.Second
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	var readers sync.WaitGroup
	for _, out := range outputs {
		r, w, err := os.Pipe()
		if err != nil {
			return err
		}
		defer w.Close()
		context.AfterFunc(ctx, func() { r.Close() })
		cmd.ExtraFiles = append(cmd.ExtraFiles, w)
		readers.Go(func() {
			if _, err := io.CopyN(out, r, int64(out.limit)+1); err == nil {
				cancel(unreadable("ffmpeg output exceeds %d bytes", out.limit))
			}
		})
	}
	err := runLimited(cmd)
	for _, w := range cmd.ExtraFiles {
		w.Close()
	}
	readers.Wait()
	// The status is -1 if ffmpeg never started or was killed, and 255 if it caught a signal.
	switch status, message := cmd.ProcessState.ExitCode(), firstLine(string(stderr.data)); {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case noDecoder.Match(stderr.data):
		return fmt.Errorf("%w of this codec: ffmpeg: %s", ErrNoDecoder, message)
	case bytes.Contains(stderr.data, []byte("matches no streams")):
		return unreadable("no video track")
	case message != "" && status != -1 && status != 255:
		return unreadable("ffmpeg: %s", message)
	case crashed(cmd.ProcessState):
		return unreadable("ffmpeg crashed, or exceeded %d s of CPU time: %v", maxCPUSeconds, err)
	case err != nil:
		return fmt.Errorf("run %s: %w", cmd.Path, err)
	}
	return nil
}

// crashed reports whether the process died in a way that the same file would cause again, unlike a kill by an
// operator or the OOM killer.
func crashed(p *os.ProcessState) bool {
	if p == nil || p.Exited() {
		return false
	}
	signal := p.Sys().(syscall.WaitStatus).Signal()
	return signal == syscall.SIGSEGV || signal == syscall.SIGABRT || signal == syscall.SIGFPE || (p.UserTime()+p.SystemTime()).Seconds() > 0.9*maxCPUSeconds
}

// logPrefix matches the prefix of an ffmpeg message, which has the reporting component's name and address.
var logPrefix = regexp.MustCompile(`^(\[\S+ @ 0x[0-9a-f]+\] )+`)

// firstLine returns ffmpeg's first error, from which the others follow. It sanitizes and truncates the line, because
// parts of it may come from the file.
func firstLine(stderr string) string {
	line, _, _ := strings.Cut(strings.TrimSpace(stderr), "\n")
	line = strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return '?'
		}
		return r
	}, logPrefix.ReplaceAllString(line, ""))
	if runes := []rune(line); len(runes) > 200 {
		line = string(runes[:200]) + "…"
	}
	return line
}

// output is a writer that keeps the first limit bytes, and discards the rest.
type output struct {
	data  []byte
	limit int
}

func (o *output) Write(p []byte) (int, error) {
	o.data = append(o.data, p[:min(len(p), o.limit-len(o.data))]...)
	return len(p), nil
}
