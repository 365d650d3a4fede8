package dirtar

import (
	"bufio"
	"cmp"
	"io"
)

// stageBytes is the size of the buffers between the stages of an extraction.
const stageBytes = 512 << 10

// stage reads what a goroutine produces, so that downloading, decompressing and writing files overlap.
type stage struct {
	io.Reader
	pipe *io.PipeReader
	done chan struct{}
}

// startStage runs produce in a goroutine. The stage's reader returns its output, followed by its error.
func startStage(produce func(io.Writer) error) stage {
	r, w := io.Pipe()
	s := stage{Reader: bufio.NewReaderSize(r, stageBytes), pipe: r, done: make(chan struct{})}
	go func() {
		defer close(s.done)
		buffered := bufio.NewWriterSize(w, stageBytes)
		err := produce(buffered)
		w.CloseWithError(cmp.Or(err, buffered.Flush()))
	}()
	return s
}

// stop makes the producer's writes fail, and waits for it.
func (s stage) stop() {
	s.pipe.Close()
	<-s.done
}
