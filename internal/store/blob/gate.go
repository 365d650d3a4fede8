package blob

import "context"

type gateKey struct{}

// WithWriteGate returns a context with a write gate, a function that can delay or forbid changes. Its requests call
// wait before they write or delete, and again before an upload becomes visible. The time spent in wait does not count
// against their timeouts.
func WithWriteGate(ctx context.Context, wait func(context.Context) error) context.Context {
	return context.WithValue(ctx, gateKey{}, wait)
}

func awaitGate(ctx context.Context) error {
	if wait, ok := ctx.Value(gateKey{}).(func(context.Context) error); ok {
		if err := wait(ctx); err != nil {
			return permanent(err)
		}
	}
	return nil
}
