// Package wire serves gRPC streams, one for each connection, to thousands of clients that say little
// (github.com/grpc/grpc, doc/PROTOCOL-HTTP2.md; RFC 9113). Clients are those of google.golang.org/grpc.
//
// grpc-go's own server has five goroutines and 30 kB of buffers for each connection: for a leader with 2,000
// nodes that was two fifths of the leader's work, and submissions waited while its garbage was collected.
// Here one goroutine reads a connection, and may take its messages too (Each), and whoever sends writes to it.
// So no answer is queued: a client that sends more than is taken is held up by its window, and one that reads
// no answers by TCP.
package wire

import "time"

// Limits.
const (
	maxHeaderBytes = 16 << 10
	// maxFrameBytes is the most that a frame may carry unless its receiver allows more (RFC 9113, 4.2).
	maxFrameBytes = 16 << 10
	// windowBytes is the window of a connection: so large that only that of its stream matters.
	windowBytes = 1 << 30
	// aheadBytes may come before anybody takes them. A message that is longer comes once it is waited for.
	aheadBytes = 64 << 10
	// maxAsked bounds the frames that a client may have answered, such as pings, while it sends no data.
	maxAsked = 1000
	// A connection reads readBytes at a time. Between messages it keeps buffers of up to keptBytes, and those
	// of its largest frame.
	readBytes, keptBytes = 1 << 10, 4 << 10
	// maxReasonBytes is how much a client is told of why its stream ended.
	maxReasonBytes = 2 << 10
	// A client is disconnected when writing to it was blocked for writeWithin, or up to twice as long: its
	// socket buffer or its HTTP/2 window is full. One that has merely vanished is not noticed by that: who
	// serves the stream is to expect signs of life.
	writeWithin = 4 * time.Second
	// One that has sent all is disconnected where its stream has not ended after restWithin, and one that was
	// told how its stream ended has leaveWithin to read that.
	restWithin  = 2 * time.Minute
	leaveWithin = time.Second
	// acceptAgain is the pause after a connection could not be taken, as where no file descriptor is left.
	acceptAgain = 50 * time.Millisecond
)
