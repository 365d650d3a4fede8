package link

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

const (
	// MaxDecoders limits the decoder slots that a node may offer. Urgent videos can exceed the slots, up to maxDecodes.
	MaxDecoders = 32
	maxDecodes  = 8 * MaxDecoders
	// maxDecodeBytes limits the size of a result, which contains the sampled frames.
	maxDecodeBytes = 96 << 20
	// resultChunkBytes keeps a message under 32 KiB. For a larger one, gRPC clears a buffer of 1 MiB.
	resultChunkBytes = 31 << 10
)

// Decoder is a host whose driver plugin is connected.
type Decoder struct {
	// Key is the UUID of one of the host's GPUs. ID is its Nomad node ID, which is known once one of its keepers has connected.
	Key, ID, Name string
	// Slots is 0 if the host cannot decode videos.
	Slots int
}

// DecodeFunc runs a decode job on a node.
type DecodeFunc func(ctx context.Context, job []byte, result io.Writer) error

// Decoders lists the connected hosts that are not silent, in no particular order.
func (s *Server) Decoders() []Decoder {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := make([]Decoder, 0, len(s.hosts.known))
	for h := range s.hosts.known {
		if h.driver != nil && !h.silent {
			hello := h.driver.hello.Load()
			all = append(all, Decoder{h.uuids[0], h.node, hello.Host, int(min(hello.Decoders, MaxDecoders))})
		}
	}
	return all
}

// Decode runs a job on a host. The result arrives through an exec session, so that it does not delay heartbeats. The
// job is canceled when ctx or the driver plugin's stream ends.
func (s *Server) Decode(ctx context.Context, uuid string, job []byte) ([]byte, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var driver *driverStream
	s.mu.Lock()
	if h := s.hosts.byUUID[uuid]; h != nil {
		driver = h.driver
	}
	s.mu.Unlock()
	unreachable := errors.New("the driver plugin is unreachable")
	if driver == nil {
		return nil, unreachable
	}
	stream, m, err := openSession(ctx, s, driver.ctx, driver.checks, unreachable, func(session string) *linkpb.NodeOrder {
		return &linkpb.NodeOrder{Order: &linkpb.NodeOrder_Decode{Decode: &linkpb.Decode{Session: session, Job: job}}}
	})
	var chunks [][]byte
	for size := 0; err == nil; m, err = stream.Recv() {
		size += len(m.Stdout)
		switch {
		case size > maxDecodeBytes:
			return nil, fmt.Errorf("the result exceeds %d MiB", maxDecodeBytes>>20)
		case m.Error != "":
			return nil, errors.New(truncate(m.Error, maxErrorBytes))
		case m.ExitCode != nil:
			return bytes.Join(chunks, nil), nil
		case len(m.Stdout) > 0:
			chunks = append(chunks, m.Stdout)
		}
	}
	return nil, cmp.Or(ctx.Err(), fmt.Errorf("lost the node: %w", err))
}

// deliverDecodes returns an order handler that starts decode jobs, and passes other orders to next.
func deliverDecodes(cfg ClientConfig, decode DecodeFunc, next func(context.Context, *linkpb.NodeOrder)) func(context.Context, *linkpb.NodeOrder) {
	running := make(chan struct{}, maxDecodes)
	return func(ctx context.Context, order *linkpb.NodeOrder) {
		d := order.GetDecode()
		if d == nil {
			next(ctx, order)
			return
		}
		startSession(ctx, cfg, running, func(ctx context.Context, stream linkpb.Link_ExecClient) {
			ctx, cancel := context.WithCancel(ctx)
			go func() {
				defer cancel()
				_, _ = stream.Recv() // the leader sends nothing, and disconnects when it has the result or gives up
			}()
			if stream.Send(&linkpb.ExecOutput{Session: d.Session}) != nil {
				return
			}
			last := &linkpb.ExecOutput{ExitCode: new(int32)}
			if err := decode(ctx, d.Job, sessionWriter{stream}); err != nil {
				last = &linkpb.ExecOutput{Error: truncate(err.Error(), maxErrorBytes)}
			}
			if stream.Send(last) == nil {
				<-ctx.Done()
			}
		})
	}
}

type sessionWriter struct{ stream linkpb.Link_ExecClient }

func (w sessionWriter) Write(p []byte) (int, error) {
	for chunk := range slices.Chunk(p, resultChunkBytes) {
		if err := w.stream.Send(&linkpb.ExecOutput{Stdout: chunk}); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}
