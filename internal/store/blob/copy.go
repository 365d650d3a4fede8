package blob

import (
	"io"
	"sync"
)

const (
	// copyBytes is the size of a copy buffer. It makes the cost of each system call negligible, and fits a core's cache.
	copyBytes = 256 << 10
	// copyDepth is how many buffers the first writer of copyTwice may be ahead of the second.
	copyDepth = 8
)

var copyBuffers = sync.Pool{New: func() any { return new([copyBytes]byte) }}

// copyBuffered is io.Copy with a larger buffer, which is reused.
func copyBuffered(to io.Writer, from io.Reader) (int64, error) {
	buffer := copyBuffers.Get().(*[copyBytes]byte)
	defer copyBuffers.Put(buffer)
	return io.CopyBuffer(struct{ io.Writer }{to}, from, buffer[:]) // hide a file's ReadFrom method, which would ignore the buffer
}

// copyTwice copies to two writers concurrently. The second must be a writer that cannot fail, such as a hash.
func copyTwice(first, second io.Writer, from io.Reader) (copied int64, err error) {
	filled := make(chan []byte, copyDepth)
	var background sync.WaitGroup
	defer background.Wait()
	defer close(filled)
	background.Go(func() {
		for chunk := range filled {
			second.Write(chunk)
			copyBuffers.Put((*[copyBytes]byte)(chunk[:copyBytes]))
		}
	})
	for {
		buffer := copyBuffers.Get().(*[copyBytes]byte)
		n, readErr := from.Read(buffer[:])
		if _, err := first.Write(buffer[:n]); err != nil {
			return copied, err
		}
		filled <- buffer[:n]
		copied += int64(n)
		if readErr == io.EOF {
			return copied, nil
		}
		if readErr != nil {
			return copied, readErr
		}
	}
}
