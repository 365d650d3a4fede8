package replay

import (
	"bufio"
	"errors"
	"fmt"
	"io"
)

// ErrUnreadable is wrapped by the errors for a file that is corrupt or is not a recording.
var ErrUnreadable = errors.New("the recording cannot be read")

// Reader reads a file, step by step.
type Reader struct {
	Head     Head
	in       *bufio.Reader
	line     int
	lastStep uint64
	text     []byte
	// Last is the number of the last step to read, or 0 to read all steps.
	Last uint64
	// CutOff is set if the last line is incomplete, as after a crash. That line is ignored.
	CutOff bool
	// Divergence is set by Replay if the file was recorded under earlier rules, and the
	// current ones decide differently.
	Divergence *Divergence
}

// maxLine limits the length of a line. A snapshot of 100,000 pending gangs takes about 100 MB.
const maxLine = 1 << 30

// NewReader reads the head of a file. Its errors, like those of Next, include the line number.
func NewReader(in io.Reader) (*Reader, error) {
	r := &Reader{in: bufio.NewReaderSize(in, 1<<16)}
	text, err := r.readLine()
	if errors.Is(err, io.EOF) {
		err = errors.New("the file is empty, or truncated in its first line")
	}
	if err == nil {
		r.Head, err = decodeHead(text)
	}
	if err == nil && r.Head.Format != Format {
		err = fmt.Errorf("unsupported format %d: this version reads %d", r.Head.Format, Format)
	}
	if err == nil {
		err = checkLimits(r.Head)
	}
	if err != nil {
		return nil, unreadable(1, err)
	}
	return r, nil
}

func unreadable(line int, err error) error {
	return fmt.Errorf("%w: line %d: %w", ErrUnreadable, line, err)
}

// Next reads a step. It returns io.EOF at the end of the file, or after step Last.
func (r *Reader) Next() (Step, error) {
	if r.Last > 0 && r.lastStep == r.Last {
		return Step{}, io.EOF
	}
	text, err := r.readLine()
	if errors.Is(err, io.EOF) {
		return Step{}, io.EOF
	}
	var s Step
	if err == nil {
		s, err = decoderFor(r.Head.Revision).step(text)
	}
	if err == nil && s.N != r.lastStep+1 {
		err = fmt.Errorf("event %d follows event %d", s.N, r.lastStep)
	}
	if err != nil {
		return Step{}, unreadable(r.line, err)
	}
	r.lastStep = s.N
	r.text = text
	return s, nil
}

// Text returns the line of the last step that was read, with its newline. Unlike Step.Encode,
// it has the fields that were removed after the file was recorded.
func (r *Reader) Text() []byte { return r.text }

// readLine reads a whole line.
func (r *Reader) readLine() ([]byte, error) {
	var out []byte
	for {
		part, err := r.in.ReadSlice('\n')
		if len(out)+len(part) > maxLine {
			return nil, fmt.Errorf("the line has more than %d bytes", maxLine)
		}
		out = append(out, part...)
		switch {
		case errors.Is(err, bufio.ErrBufferFull):
			continue
		case errors.Is(err, io.EOF):
			r.CutOff = len(out) > 0
			return nil, io.EOF
		case err != nil:
			return nil, err
		}
		r.line++
		return out, nil
	}
}
