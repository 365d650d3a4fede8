package allreduce

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/gangd/gangd/jobspecs/ddim/sampler"
)

// abortNoticeTimeout limits how long rank 0 tries to send one peer the reason for an abort.
const abortNoticeTimeout = 200 * time.Millisecond

// Group is one rank's connection to the other ranks. Its operations are not safe for concurrent use.
//
// Invariant: all ranks call the same operations in the same order. Each frame carries its operation's number, and a
// mismatch aborts the group.
type Group struct {
	cfg           Config
	peers         []*peer // on rank 0, indexed by rank, with nil at index 0; on other ranks, holds only rank 0
	nextOperation uint32  // the number of the next operation

	aborted             context.Context // cancelled when the group is aborted, with the reason as its cause
	cancelAborted       context.CancelCauseFunc
	stopWatchingContext func() bool
	closeOnce           sync.Once
}

// peer holds the connection to another rank, and the frames received from it.
type peer struct {
	rank    int
	conn    net.Conn
	inbox   chan frame
	writeMu sync.Mutex
}

// newGroup starts a goroutine that receives from each connection. The group is aborted when ctx ends.
func newGroup(ctx context.Context, cfg Config, conns []net.Conn) *Group {
	g := &Group{cfg: cfg}
	g.aborted, g.cancelAborted = context.WithCancelCause(context.WithoutCancel(ctx))
	g.stopWatchingContext = context.AfterFunc(ctx, func() { g.abort(context.Cause(ctx)) })
	for rank, conn := range conns {
		if conn == nil {
			g.peers = append(g.peers, nil)
			continue
		}
		p := &peer{rank: rank, conn: conn, inbox: make(chan frame, 1)}
		g.peers = append(g.peers, p)
		go g.receive(p)
	}
	return g
}

// Context returns a context that is cancelled when a rank is lost, or when the context given to Join ends. Its cause
// is the reason.
func (g *Group) Context() context.Context { return g.aborted }

// Err returns the reason why the group was aborted, or nil.
func (g *Group) Err() error { return context.Cause(g.aborted) }

// receive reads frames from the peer continuously, so that a lost peer is noticed even while this rank computes.
func (g *Group) receive(p *peer) {
	for {
		f, err := readFrame(p.conn, maxPayloadBytes)
		switch {
		case err != nil:
			g.abort(fmt.Errorf("%w: rank %d disconnected: %w", ErrPeerLost, p.rank, err))
			return
		case f.kind == kindLost:
			reason := strings.TrimPrefix(string(f.payload), ErrPeerLost.Error()+": ")
			g.abort(fmt.Errorf("%w: %s", ErrPeerLost, reason))
			return
		case f.kind == kindBye:
			close(p.inbox)
			return
		}
		select {
		case p.inbox <- f:
		case <-g.aborted.Done():
			return
		}
	}
}

// abort shuts the group down permanently. Rank 0 sends the others the reason before it disconnects.
func (g *Group) abort(reason error) {
	g.closeOnce.Do(func() {
		g.cancelAborted(reason)
		var wg sync.WaitGroup
		for _, p := range g.peers {
			if p != nil {
				wg.Go(func() { g.disconnect(p, reason) })
			}
		}
		wg.Wait()
	})
}

// disconnect closes the connection to the peer. Rank 0 first tries to send it the reason.
func (g *Group) disconnect(p *peer, reason error) {
	defer p.conn.Close()
	if g.cfg.Rank != 0 || p.conn.SetWriteDeadline(time.Now().Add(abortNoticeTimeout)) != nil {
		return
	}
	p.writeMu.Lock() // a write that holds the lock ends at the deadline set above
	defer p.writeMu.Unlock()
	_ = writeFrame(p.conn, frame{kind: kindLost, payload: []byte(reason.Error())}) // if this fails, the peer still notices the disconnect
}

// Abandon leaves the group because of a failure. The other ranks immediately see a lost peer. After Leave, it does nothing.
func (g *Group) Abandon(reason error) {
	g.stopWatchingContext()
	g.abort(fmt.Errorf("%w: rank %d has failed: %w", ErrPeerLost, g.cfg.Rank, reason))
}

// Leave leaves the group cleanly, once this rank has all the data that it needs. The other ranks are unaffected.
func (g *Group) Leave() {
	g.stopWatchingContext()
	g.closeOnce.Do(func() {
		for _, p := range g.peers {
			if p != nil {
				_ = g.send(p, frame{kind: kindBye}) // the peer may already be gone
				p.conn.Close()
			}
		}
		g.cancelAborted(net.ErrClosed)
	})
}

// SumInOrder sums one vector per frame over all ranks. It adds them in frame order: by rank, and then in each rank's
// own order. Every rank gets the same bits, whatever the number of ranks.
func (g *Group) SumInOrder(ctx context.Context, perFrame [][]float64) ([]float64, error) {
	if g.cfg.World == 1 {
		return sampler.SumInOrder(perFrame), nil
	}
	var block []byte
	for _, v := range perFrame {
		block = appendVector(block, v)
	}
	blocks, err := g.Gather(ctx, block)
	if err != nil {
		return nil, err
	}
	if g.cfg.Rank != 0 {
		response, err := g.await(ctx, g.peers[0])
		return decodeVector(response), err
	}
	sum, err := addBlocks(blocks, len(perFrame[0]))
	if err != nil {
		g.abort(err)
		return nil, err
	}
	return sum, g.broadcast(appendVector(nil, sum))
}

// addBlocks sums all vectors in the blocks. Each block is a concatenation of vectors of n numbers.
func addBlocks(blocks [][]byte, n int) ([]float64, error) {
	var rows [][]float64
	for rank, block := range blocks {
		if len(block)%(8*n) != 0 {
			return nil, fmt.Errorf("%w: rank %d sent %d bytes, not a multiple of %d numbers", ErrPeerLost, rank, len(block), n)
		}
		for ; len(block) > 0; block = block[8*n:] {
			rows = append(rows, decodeVector(block[:8*n]))
		}
	}
	return sampler.SumInOrder(rows), nil
}

// Gather sends one block from each rank to rank 0, which returns them in rank order. The other ranks return nil as
// soon as they have sent theirs.
func (g *Group) Gather(ctx context.Context, block []byte) ([][]byte, error) {
	if ctx.Err() != nil { // check first, because await might pick a block that has already arrived over ctx.Done
		g.abort(context.Cause(ctx))
		return nil, g.Err()
	}
	operation := g.nextOperation
	g.nextOperation++
	if g.cfg.Rank != 0 {
		return nil, g.send(g.peers[0], frame{kind: kindData, operation: operation, payload: block})
	}
	blocks := [][]byte{block}
	for rank := 1; rank < g.cfg.World; rank++ {
		peerBlock, err := g.await(ctx, g.peers[rank])
		if err != nil {
			return nil, err
		}
		blocks = append(blocks, peerBlock)
	}
	return blocks, nil
}

// Rotate returns, on each rank, the block of the rank that is the given number of places before it, wrapping around.
func (g *Group) Rotate(ctx context.Context, places int, block []byte) ([]byte, error) {
	blocks, err := g.Gather(ctx, block)
	if err != nil {
		return nil, err
	}
	if g.cfg.Rank != 0 {
		return g.await(ctx, g.peers[0])
	}
	blockFor := func(rank int) []byte { return blocks[(rank+g.cfg.World-places%g.cfg.World)%g.cfg.World] }
	for rank := 1; rank < g.cfg.World; rank++ {
		if err := g.send(g.peers[rank], frame{kind: kindData, operation: g.nextOperation - 1, payload: blockFor(rank)}); err != nil {
			return nil, err
		}
	}
	return blockFor(0), nil
}

// broadcast sends rank 0's response to the current operation to all other ranks.
func (g *Group) broadcast(payload []byte) error {
	for _, p := range g.peers[1:] {
		if err := g.send(p, frame{kind: kindData, operation: g.nextOperation - 1, payload: payload}); err != nil {
			return err
		}
	}
	return nil
}

// send writes a frame to the peer, and aborts the group if that fails.
func (g *Group) send(p *peer, f frame) error {
	p.writeMu.Lock()
	err := p.conn.SetWriteDeadline(time.Now().Add(g.cfg.OpTimeout))
	if err == nil && g.aborted.Err() == nil {
		err = writeFrame(p.conn, f)
	}
	p.writeMu.Unlock()
	if err != nil {
		g.abort(fmt.Errorf("%w: send to rank %d: %w", ErrPeerLost, p.rank, err))
	}
	return g.Err()
}

// await waits for the peer's block of the current operation.
func (g *Group) await(ctx context.Context, p *peer) ([]byte, error) {
	timeout := time.NewTimer(g.cfg.OpTimeout)
	defer timeout.Stop()
	select {
	case f, open := <-p.inbox:
		if open && f.kind == kindData && f.operation == g.nextOperation-1 {
			return f.payload, nil
		}
		g.abort(fmt.Errorf("%w: rank %d is out of sync at operation %d", ErrPeerLost, p.rank, g.nextOperation-1))
	case <-ctx.Done():
		g.abort(context.Cause(ctx))
	case <-g.aborted.Done():
	case <-timeout.C:
		g.abort(fmt.Errorf("%w: rank %d has not responded for %v", ErrPeerLost, p.rank, g.cfg.OpTimeout))
	}
	return nil, g.Err()
}
