package keeper

import (
	"bytes"
	"sync/atomic"

	"github.com/gangd/gangd/plugins/driver/keeper/machine"
)

// outputActivity records whether the ranks are printing output. It counts bytes and not lines, because a progress bar
// prints no newline.
type outputActivity struct {
	bytes atomic.Int64
	last  atomic.Pointer[rankLine]
}

type rankLine struct {
	local int
	text  string
}

// latest returns the last line of the current run, complete or not.
func (a *outputActivity) latest() rankLine {
	if line := a.last.Load(); line != nil {
		return *line
	}
	return rankLine{}
}

// activityReader feeds an outputActivity with what it reads from a rank.
type activityReader struct {
	pipe     *tap
	local    int
	activity *outputActivity
	// line holds the beginning of the current, unfinished line.
	line []byte
}

func (r *activityReader) Read(p []byte) (int, error) {
	n, err := r.pipe.Read(p)
	if n == 0 || r.pipe.readPeriod != r.pipe.current() { // earlier output belongs to another gang
		r.line = r.line[:0]
		return n, err
	}
	r.activity.bytes.Add(int64(n))
	text := bytes.TrimRight(p[:n], "\r\n")
	ended := len(text) < n
	if i := bytes.LastIndexAny(text, "\r\n"); i >= 0 {
		r.line = r.line[:0]
		text = text[i+1:]
	}
	r.line = append(r.line, text[:min(len(text), maxLastLineBytes-len(r.line))]...)
	if line := bytes.TrimSpace(r.line); len(line) > 0 {
		r.activity.last.Store(&rankLine{r.local, machine.Clip(string(line), maxLastLineBytes)})
	}
	if ended {
		r.line = r.line[:0]
	}
	return n, err
}
