package keeper

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/store/ranklog"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/keeper/mask"
	"github.com/gangd/gangd/plugins/driver/lane"
)

// loggedRank is a rank's standard error, together with everything that consumes it.
type loggedRank struct {
	dir     lane.Dir
	output  *output
	gangLog *ranklog.Writer
	rank    *rankOutput
	pipe    *os.File
}

func newLoggedRank(t rapid.TB, dir string, secrets *mask.Secrets) *loggedRank {
	r := &loggedRank{dir: lane.Dir(dir), gangLog: ranklog.NewWriter("logs/", 0)}
	r.output = newOutput(r.dir, lane.Config{}, hclog.NewNullLogger())
	r.output.secrets.Store(secrets)
	r.output.gangLog.writer = r.gangLog
	var err error
	r.rank, r.pipe, err = r.output.attach(0, "stderr")
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// print writes a piece of output, and returns once the keeper has read it, so that the next piece arrives separately.
func (r *loggedRank) print(t rapid.TB, piece string) {
	if _, err := r.pipe.WriteString(piece); err != nil {
		t.Fatal(err)
	}
	for unread := 1; unread > 0; runtime.Gosched() {
		var err error
		unread, err = unix.IoctlGetInt(int(r.pipe.Fd()), unix.TIOCINQ)
		if err != nil {
			t.Fatal(err)
		}
	}
}

func (r *loggedRank) exit() {
	r.pipe.Close()
	<-r.rank.done
}

var recordTime = regexp.MustCompile(`(?m)^\d+ `)

// results returns the texts from which logs, failure reasons, task events and webhooks are built, keyed by a description.
func (r *loggedRank) results(t rapid.TB) map[string]string {
	nomadLog, err := os.ReadFile(r.dir.Output("stderr"))
	if err != nil {
		t.Fatal(err)
	}
	var gangLog []byte
	segments, _ := r.gangLog.Unsent()
	for _, key := range slices.Sorted(maps.Keys(segments)) {
		gangLog = append(gangLog, recordTime.ReplaceAll(segments[key], nil)...)
	}
	return map[string]string{"Nomad's log": string(nomadLog), "the gang's log": string(gangLog), "the failure reason": r.rank.lastLine()}
}

// A program that prints its secret must produce the same logs and failure reason as a program that prints the mask
// marker instead.
func TestOutput_MasksASecretHoweverItIsPrinted(t *testing.T) {
	const placeholder = "\x00"
	secret := rapid.OneOf(
		rapid.StringMatching(`hf_[A-Za-z0-9]{8,40}`),
		rapid.StringMatching(`-----BEGIN KEY-----(\r?\n[A-Za-z0-9+/]{64}){1,3}\nA==\n-----END KEY-----`))
	nearLineLimit := rapid.Map(rapid.IntRange(0, 40), func(n int) string { return "\n" + strings.Repeat(".", maxLineBytes-n) + "\x00\n" })
	statement := rapid.OneOf(nearLineLimit, rapid.SampledFrom([]string{
		"token=\x00\n", "\x00\x00\r\n", "\r 10%|#  | \x00\r 20%|## | \x00", "\n\r 5% \x00\x1b[A", "step 1\n", "hf_ ", "-----BEGIN ?\n",
	}))
	lastLine := rapid.SampledFrom([]string{"\nValueError: \x00", "\nValueError: \x00\n", "\nValueError: hf_", "\n" + strings.Repeat(".", maxLastLineBytes-12) + "\x00"})

	rapid.Check(t, func(t *rapid.T) {
		dir, err := os.MkdirTemp("", "mask")
		if err != nil {
			t.Fatal(err)
		}
		defer os.RemoveAll(dir)
		value := secret.Draw(t, "secret")
		program := strings.Join(rapid.SliceOfN(statement, 0, 6).Draw(t, "statements"), "") + lastLine.Draw(t, "last line")

		undisturbed := newLoggedRank(t, dir, nil)
		undisturbed.print(t, strings.ReplaceAll(program, placeholder, mask.Marker))
		undisturbed.exit()
		want := undisturbed.results(t)
		if err := os.Remove(undisturbed.dir.Output("stderr")); err != nil {
			t.Fatal(err)
		}

		masked := newLoggedRank(t, dir, mask.New(value))
		for rest := strings.ReplaceAll(program, placeholder, value); rest != ""; {
			padding := len(rest) - len(strings.TrimLeft(rest, "."))
			n := min(len(rest), padding+rapid.IntRange(1, 100).Draw(t, "piece"))
			masked.print(t, rest[:n])
			rest = rest[n:]
			if line := masked.output.activity.latest().text; strings.Contains(line, value[len(value)-8:]) {
				t.Errorf("the activity line %q contains part of the secret", line)
			}
		}
		masked.exit()
		for place, got := range masked.results(t) {
			if got != want[place] {
				t.Errorf("%s is %.2000q, want %.2000q", place, got, want[place])
			}
		}
	})
}

// When the next run begins, the masker may still hold the last bytes of the previous run, or those bytes may still be
// in the pipe.
func TestTap_WithheldOutputStaysWithItsRun(t *testing.T) {
	for _, readEarly := range []bool{false, true} {
		read, write, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		defer read.Close()
		raw, err := read.SyscallConn()
		if err != nil {
			t.Fatal(err)
		}
		var first, second recordedStream
		pipe := newTap(raw, mask.New("hunter2"), &first)
		byPeriod := make(map[int]string)
		readOnce := func() error {
			buffer := make([]byte, 64)
			n, err := pipe.Read(buffer)
			byPeriod[pipe.readPeriod] += string(buffer[:n])
			return err
		}

		write.WriteString("the hunt")
		if readEarly {
			err = readOnce()
		}
		pipe.redirect(&second)
		write.WriteString("s hunter2")
		write.Close()
		for err == nil || errors.Is(err, errBoundary) {
			err = readOnce()
		}
		if first.String() != "the hunt$" || second.String() != "s ***" || err != io.EOF {
			t.Errorf("the logs are %q and %q, with %v", first.String(), second.String(), err)
		}
		if byPeriod[0] != "the hunt" || byPeriod[1] != "s ***" {
			t.Errorf("the reader got %v", byPeriod)
		}
	}
}

func TestMaskEvent_CoversRunnersAndLaunchErrors(t *testing.T) {
	const text = "bad token hunter2"
	err := errors.New(text)
	for _, event := range []machine.Event{
		machine.RankMessage{Message: runner.Failure{Error: runner.Error{Message: text}}},
		machine.RankMessage{Message: runner.ModelError{Message: text}},
		machine.RankMessage{Message: runner.Warning{Message: text}},
		machine.RankMessage{Message: runner.Stage{Stage: text}},
		machine.ConnectionFailed{Err: err},
		machine.Prepared{Err: err},
		machine.Dispatched{Err: err},
		machine.Uploaded{Err: err},
		machine.Stored{Err: err},
	} {
		if got := fmt.Sprintf("%+v", maskEvent(mask.New("hunter2"), event)); !strings.Contains(got, "bad token ***") {
			t.Errorf("%T became %s", event, got)
		}
	}
}

// cpuNanos returns the CPU time of unix.RUSAGE_SELF or unix.RUSAGE_THREAD.
func cpuNanos(b *testing.B, who int) int64 {
	var usage unix.Rusage
	if err := unix.Getrusage(who, &usage); err != nil {
		b.Fatal(err)
	}
	return usage.Utime.Nano() + usage.Stime.Nano()
}

// BenchmarkMaskingShare reports the CPU time of masking as a percentage of the keeper's, from the rank's pipe to
// the lane's file and the gang's log buffer. Uploads, forwarding to Nomad and the rank's own writes do not count.
func BenchmarkMaskingShare(b *testing.B) {
	token := "hf_" + rand.Text()
	key := "-----BEGIN PRIVATE KEY-----\n"
	for range 50 {
		key += (rand.Text() + rand.Text() + rand.Text())[:64] + "\n"
	}
	key += "-----END PRIVATE KEY-----\n"
	sets := map[string]*mask.Secrets{"token": mask.New(token), "key+tokens": mask.New(key, token, rand.Text(), "p@ss/w0rd")}
	outputs := map[string]string{
		"lines": "2027-01-08 10:00:00,123 INFO epoch 3 | step %d/90000 | loss 2.3456 | lr 3.0e-04 | 12345 tokens/s\n",
		"bar":   "\repoch 3:  42%%|████████▍           | %d/90000 [12:34<17:21, 50.12it/s, loss=2.35]",
	}
	for _, output := range slices.Sorted(maps.Keys(outputs)) {
		var text []byte
		for step := range 50000 {
			text = fmt.Appendf(text, outputs[output], step)
		}
		for _, set := range slices.Sorted(maps.Keys(sets)) {
			b.Run(output+"/"+set, func(b *testing.B) { benchmarkMaskingShare(b, sets[set], text) })
		}
	}
}

func benchmarkMaskingShare(b *testing.B, secrets *mask.Secrets, text []byte) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	dir := b.TempDir()
	var path, masking int64
	for b.Loop() {
		r := newLoggedRank(b, dir, secrets)
		process := cpuNanos(b, unix.RUSAGE_SELF)
		writer := cpuNanos(b, unix.RUSAGE_THREAD)
		if _, err := r.pipe.Write(text); err != nil {
			b.Fatal(err)
		}
		r.exit()
		path += cpuNanos(b, unix.RUSAGE_SELF) - process - (cpuNanos(b, unix.RUSAGE_THREAD) - writer)

		stream := secrets.NewStream()
		var out []byte
		process = cpuNanos(b, unix.RUSAGE_SELF)
		for piece := range slices.Chunk(text, maxLineBytes) {
			out = stream.Append(out[:0], piece)
		}
		masking += cpuNanos(b, unix.RUSAGE_SELF) - process
	}
	b.ReportMetric(100*float64(masking)/float64(path), "%masking")
	b.ReportMetric(float64(path)/float64(b.N*len(text)), "path-ns/B")
}
