// Package link implements the gRPC streams between nodes and agents: one each for the
// driver plugin, the device plugin and a keeper, as defined in linkpb. It knows
// addresses, liveness and leases; what the messages mean is its callers' business.
//
// A healthy node sends one heartbeat for all its lanes. Every third one asks for a renewal,
// which the driver plugin relays to the keepers. A stream that gets no such renewal in time, as while
// Nomad restarts, is renewed directly.
package link

import (
	"time"

	"google.golang.org/grpc/codes"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Protocol is the version that a hello carries, and the agent's answer to it.
const Protocol = gang.LinkProtocol

// Times of the link. A host is silent when none of its processes was heard for SilentAfter, which
// allows a heartbeat to be 0.4 s late. Lease is how long a keeper waits for a leader before it
// applies its run's limits itself. It outlasts a failover, so that one pauses no run.
const (
	BeatInterval  = 500 * time.Millisecond
	SilentAfter   = 900 * time.Millisecond
	Lease         = 15 * time.Second
	renewInterval = 1200 * time.Millisecond
	// deadAfter is how long a client waits for a sign of life of the agent
	// before it looks for another: an agent says something each renewInterval. One
	// that is stopped has lost the lock by then, or is about to. See timeouts for an agent that is only slow.
	deadAfter = 2700 * time.Millisecond
	// unacknowledgedLimit is how long a client's data may go without a TCP acknowledgement. It exceeds the longest timeout.
	unacknowledgedLimit = 7 * time.Second
	// aloneAfter is how long a leader hears no host before it considers itself cut off.
	aloneAfter = 5 * time.Second
	// reconnectWithin is how long the nodes of a frozen leader may take to reach its successor, with the base timeout.
	reconnectWithin = 2 * time.Second
	// When a leader exits, hosts connect to its successor reconnectSpacing apart, so that its requests
	// do not wait behind thousands of handshakes. The window is shorter than the least silence after which a lane is lost.
	reconnectSpacing = 1250 * time.Microsecond
	reconnectWindow  = 2500 * time.Millisecond
)

// helloAgain ends the streams of an agent that begins to lead: its clients come
// back without delay.
const helloAgain = codes.Aborted

// Limits.
const (
	maxMessageBytes = 1 << 20
	// windowBytes may be under way to a node. With windows that grow its grpc-go would answer what it is
	// told each renewInterval with a ping, to measure the bandwidth.
	windowBytes = 64 << 10
	// maxIDBytes bounds the names of a lane and an allocation, which go into records, and
	// those of GPUs.
	maxIDBytes = 128
	// maxConnections bounds those of all nodes: one for each lane, one for the driver plugin, and for
	// moments one for the device plugin. So
	// many nodes may come from one address that it may have most of them.
	maxConnections = 1 << 16
	// A connection, which is for one stream at a time, is closed where its client takes idleTimeout to speak
	// HTTP/2, over TLS or not, to open the stream, or to say its first word.
	idleTimeout = 10 * time.Second
	// maxNodeStreams bounds the streams of a node whose token or certificate names it: one for
	// each lane, and two more, and as many again that are broken, which it takes time to see.
	maxNodeStreams = 4 * cluster.MaxGPUsPerNode
	// maxHostGPUs bounds the GPUs that one host ever tells of: they may be replaced. Of hosts
	// that are silent at most so many GPUs are remembered that there are maxKnownGPUs in all.
	maxHostGPUs  = 4 * cluster.MaxGPUsPerNode
	maxKnownGPUs = 1 << 16
	// quietRenewals is how many renewals in a row may pass without a word on the stream of a driver
	// plugin, which beats, or of a keeper, which is asked to answer: other processes of its host may live,
	// but this one is frozen. Times would not do: after a pause of this agent all are long ago.
	quietRenewals = 4
	// unaskedRenewals pass after a keeper's last message before it is asked. Its driver plugin shows that the host is alive.
	unaskedRenewals = 4
	// A device plugin tells a change at once, again within retellFirst, and then within retellSlower times as long
	// each time, up to retellMost: the agent that was told may be gone a moment later. Between them it
	// has no connection: there would be thousands on which nothing is said. Where a GPU has fallen ill it
	// is told within retellFirst for retellIll: Nomad, by which a new leader goes, knows it after 10 s.
	retellFirst  = 2 * time.Second
	retellSlower = 4
	retellMost   = 4 * time.Minute
	retellIll    = 15 * time.Second
	// maxQueuedOrders bounds what waits for one keeper. One that lets so much
	// pile up is disconnected: it will come back and say where it stands.
	maxQueuedOrders = 64
	// handoverWithin bounds how long nodes may take to go on to the next leader when this agent ends.
	handoverWithin = 250 * time.Millisecond
)
