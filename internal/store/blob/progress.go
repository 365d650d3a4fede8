package blob

import (
	"context"
	"io"
	"sync/atomic"
)

type progressKey struct{}

// WithProgress returns a context whose PutContent and Fetch calls add the bytes that they hash or transfer to
// counter. The counter shows that work continues, but not how much is done, because retried bytes count again.
func WithProgress(ctx context.Context, counter *atomic.Int64) context.Context {
	return context.WithValue(ctx, progressKey{}, counter)
}

// Metered returns a reader that fails once ctx ends. If ctx comes from WithProgress, the reader adds the bytes that
// it reads to the counter.
func Metered(ctx context.Context, r io.Reader) io.Reader {
	r = contextReader{ctx, r}
	if counter, ok := ctx.Value(progressKey{}).(*atomic.Int64); ok {
		return countingReader{r, counter}
	}
	return r
}

type countingReader struct {
	source  io.Reader
	counter *atomic.Int64
}

func (r countingReader) Read(p []byte) (int, error) {
	n, err := r.source.Read(p)
	r.counter.Add(int64(n))
	return n, err
}
