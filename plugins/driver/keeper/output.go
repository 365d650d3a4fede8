package keeper

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/logfile"
	"github.com/gangd/gangd/plugins/driver/keeper/mask"
	"github.com/gangd/gangd/plugins/driver/lane"
)

const (
	// maxLineBytes is the length at which a longer line is split.
	maxLineBytes = 64 << 10
	// maxOutputFileBytes is the size at which an output file is rotated. One older file is kept.
	maxOutputFileBytes = 8 << 20
)

// output collects the lines of all ranks, writes them to the lane's files, and forwards them to Nomad.
type output struct {
	log      hclog.Logger
	streams  map[string]*stream // stdout and stderr
	gangLog  *gangLog
	activity outputActivity
	// firstRank is the global number of the lane's first rank. Before the first run, ranks are labeled with their local number.
	firstRank atomic.Int64
	// secrets holds the secrets of the gang that the lane was last prepared for. Only that gang can use the lane
	// until it is reset, and no process survives a reset.
	secrets atomic.Pointer[mask.Secrets]
}

// stream is a lane's standard output or standard error.
type stream struct {
	forwarder *forwarder
	log       hclog.Logger

	mu     sync.Mutex
	file   logfile.Writer
	failed bool
}

func newStream(path, fifo string, log hclog.Logger) *stream {
	if fifo == os.DevNull { // the template has disabled Nomad's log collection
		fifo = ""
	}
	return &stream{forwarder: newForwarder(fifo), log: log, file: logfile.Writer{Path: path, MaxBytes: maxOutputFileBytes, Backups: 1}}
}

// write adds whole lines, which the caller must not modify afterwards. If the disk is full, the lines are lost but
// the lane continues.
func (s *stream) write(lines []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, err := s.file.Write(lines)
	if err != nil && !s.failed {
		s.log.Warn("failed to capture a rank's output", "error", err)
	}
	s.failed = err != nil
	if s.forwarder.path != "" {
		s.forwarder.put(lines)
	}
}

func newOutput(dir lane.Dir, c lane.Config, log hclog.Logger) *output {
	return &output{log: log, gangLog: newGangLog(log, c.AllocDir, dir), streams: map[string]*stream{
		"stdout": newStream(dir.Output("stdout"), c.StdoutPath, log),
		"stderr": newStream(dir.Output("stderr"), c.StderrPath, log),
	}}
}

// run forwards lines until ctx ends.
func (o *output) run(ctx context.Context) {
	for _, s := range o.streams {
		if s.forwarder.path != "" {
			go s.forwarder.run(ctx)
		}
	}
}

// flush waits until Nomad has all lines, or ctx ends.
func (o *output) flush(ctx context.Context) {
	for _, s := range o.streams {
		s.forwarder.flush(ctx)
	}
}

// rankOutput is the read end of a rank's standard output or standard error.
type rankOutput struct {
	pipe *tap
	done chan struct{} // closed at the end of the output
	last atomic.Pointer[periodLine]
}

// periodLine is a line of output, with the number of the period in which it was written. See the type period.
type periodLine struct {
	period int
	text   string
}

// attach creates a pipe for a rank's output, and returns its write end.
func (o *output) attach(local int, name string) (*rankOutput, *os.File, error) {
	read, write, err := os.Pipe()
	if err != nil {
		return nil, nil, fmt.Errorf("create a pipe for the %s of rank %d: %w", name, local, err)
	}
	raw, err := read.SyscallConn()
	if err != nil {
		return nil, nil, errors.Join(err, read.Close(), write.Close())
	}
	r := &rankOutput{pipe: o.gangLog.attach(raw, o.secrets.Load(), logSource{local, gang.LogKind(name)}), done: make(chan struct{})}
	go func() {
		defer close(r.done)
		defer read.Close()
		defer o.gangLog.detach(r.pipe)
		o.copyLines(o.streams[name], local, r)
	}()
	return r, write, nil
}

func (o *output) copyLines(s *stream, local int, r *rankOutput) {
	reader := bufio.NewReaderSize(&activityReader{pipe: r.pipe, local: local, activity: &o.activity}, maxLineBytes)
	var selector errorLine
	for {
		period := r.pipe.readPeriod
		text, err := readLines(reader)
		if len(text) > 0 {
			s.write(withPrefix(fmt.Sprintf("rank %d | ", o.firstRank.Load()+int64(local)), text))
			if last, found := selector.scan(time.Now(), period, text); found {
				r.last.Store(&last)
			}
		}
		if err != nil && !errors.Is(err, bufio.ErrBufferFull) && !errors.Is(err, errBoundary) {
			return // io.EOF, or closed
		}
	}
}

// readLines is like ReadSlice, but returns all buffered lines at once, so that a burst takes few system calls.
func readLines(reader *bufio.Reader) ([]byte, error) {
	buffered, _ := reader.Peek(reader.Buffered()) // cannot fail
	end := bytes.LastIndexByte(buffered, '\n') + 1
	if end == 0 {
		return reader.ReadSlice('\n')
	}
	_, err := reader.Discard(end)
	return buffered[:end], err
}

// withPrefix returns a copy of text in which each line has a prefix, and ends with a plain newline.
func withPrefix(prefix string, text []byte) []byte {
	lines := bytes.Count(text, []byte("\n")) + 1
	out := make([]byte, 0, len(text)+lines*len(prefix)+1)
	for line := range bytes.Lines(text) {
		out = append(out, prefix...)
		out = append(out, bytes.TrimRight(line, "\r\n")...)
		out = append(out, '\n')
	}
	return out
}

// drainOutputs waits for the last lines of a rank that has exited. It reports false if another
// process keeps a pipe open.
func drainOutputs(outputs []*rankOutput, limit time.Duration) (closed bool) {
	latest := func() (lines []*periodLine) {
		for _, o := range outputs {
			lines = append(lines, o.last.Load())
		}
		return lines
	}
	for open, began := outputs, time.Now(); len(open) > 0; {
		before := latest()
		select {
		case <-open[0].done:
			open = open[1:]
		case <-time.After(drainTimeout):
			if slices.Equal(latest(), before) || time.Since(began) > limit {
				return false
			}
		}
	}
	return true
}

// lastLine returns the line of the current run that errorLine has selected.
func (r *rankOutput) lastLine() string {
	if last := r.last.Load(); last != nil && last.period == r.pipe.current() {
		return last.text
	}
	return ""
}

// writeNotice writes a line from the keeper between the ranks' lines. Such lines separate the successive gangs in a lane's log.
func (o *output) writeNotice(now time.Time, message string) {
	o.streams["stderr"].write(fmt.Appendf(nil, "gangd  | %s %s\n", now.UTC().Format("2006-01-02T15:04:05.000Z"), message))
}

// warn reports a problem of the template in the logs of the keeper, the lane and the current gang.
func (o *output) warn(message string) {
	message = o.secrets.Load().Text(message)
	o.log.Warn(message)
	o.writeNotice(time.Now(), message)
	o.gangLog.writeNotice(message)
}
