// Package link implements the gRPC streams between nodes and agents, as defined in linkpb. The driver plugin, the
// device plugin and each keeper have their own stream. The package handles addresses, liveness and leases, and leaves
// the meaning of the messages to its callers.
//
// A healthy node sends one heartbeat for all its lanes. Every third heartbeat requests a renewal, which the driver
// plugin relays to the keepers. A stream that gets no relayed renewal in time, for example while Nomad restarts, is
// renewed directly.
package link

import (
	"time"

	"google.golang.org/grpc/codes"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Protocol is the protocol version sent in a hello and in the agent's response.
const Protocol = gang.LinkProtocol

// Timing of the link. A host is silent if none of its processes has sent anything for SilentAfter, which allows a
// heartbeat to be 0.4 s late. Lease is how long a keeper waits for a leader before it enforces its run's limits
// itself. It is longer than a failover, so that a failover pauses no run. A renewal is the message with which an
// agent shows that it is alive, and extends a keeper's lease.
const (
	HeartbeatInterval = 500 * time.Millisecond
	SilentAfter       = 900 * time.Millisecond
	Lease             = 15 * time.Second
	renewInterval     = 1200 * time.Millisecond
	// deadAfter is how long a client waits for a message from its agent before it looks for another agent. An agent
	// sends something every renewInterval. By this time, a frozen leader has lost the lock or is about to. See the
	// timeouts type for agents that are only slow.
	deadAfter = 2700 * time.Millisecond
	// unacknowledgedLimit is how long a client's data may go without a TCP acknowledgement. It exceeds the longest timeout.
	unacknowledgedLimit = 7 * time.Second
	// isolatedAfter is how long a leader may receive nothing from any host before it considers itself cut off.
	isolatedAfter = 5 * time.Second
	// reconnectWithin is how long the nodes of a frozen leader may take to reach its successor, with the base timeout.
	reconnectWithin = 2 * time.Second
	// When a leader exits, hosts connect to its successor reconnectSpacing apart, so that the successor's requests do
	// not wait behind thousands of handshakes. reconnectWindow is shorter than the minimum silence after which a lane
	// is lost.
	reconnectSpacing = 1250 * time.Microsecond
	reconnectWindow  = 2500 * time.Millisecond
)

// codeReconnect is the status code with which an agent ends its streams when it becomes the leader. Its clients
// reconnect immediately.
const codeReconnect = codes.Aborted

// Limits on the link's messages, connections and streams.
const (
	maxMessageBytes = 1 << 20
	// windowBytes is the fixed HTTP/2 flow control window. With a dynamic window, a node's grpc-go would answer every
	// renewal with a ping, to measure the bandwidth.
	windowBytes = 64 << 10
	// maxIDBytes limits the length of GPU UUIDs, and of lane and allocation IDs, which are stored in records.
	maxIDBytes = 128
	// maxConnections limits the connections from all nodes together. A node has one per lane, one for the driver
	// plugin, and briefly one for the device plugin. Many nodes may share an address, so a single address may use
	// most of the limit.
	maxConnections = 1 << 16
	// idleTimeout is how long a client may take to complete the TLS and HTTP/2 handshakes, open a stream and send its
	// first message, before its connection is closed. A connection carries one stream at a time.
	idleTimeout = 10 * time.Second
	// maxNodeStreams limits the streams of a node that is identified by its token or certificate. It allows for one
	// per lane, two for the plugins, and the same number again of broken streams that have not been detected yet.
	maxNodeStreams = 4 * cluster.MaxGPUsPerNode
	// maxHostGPUs limits the distinct GPUs that one host may ever report, allowing for replacements. Beyond
	// maxKnownGPUs in total, the GPUs of silent hosts are evicted.
	maxHostGPUs  = 4 * cluster.MaxGPUsPerNode
	maxKnownGPUs = 1 << 16
	// maxMissedRenewals is how many consecutive renewals may pass without an expected message from a process. A
	// driver plugin is always expected to send heartbeats, and a keeper only after it was asked to respond. The
	// process is then presumed frozen, even if others on its host are alive.
	//
	// The limit counts renewals rather than time, because after a pause of this agent every stream would appear to
	// have timed out.
	maxMissedRenewals = 4
	// renewalsBeforeProbe is how many renewals after a keeper's last message do not ask the keeper to respond. Later
	// renewals do, and are called probes. Until then, the driver plugin's heartbeats show that the host is alive.
	renewalsBeforeProbe = 4
	// A device plugin reports a change immediately, and then resends it, because the agent that received it may exit
	// a moment later. The first resend happens within resendFirst, and the interval then grows by resendFactor, up to
	// resendMax. The plugin disconnects between reports, to avoid thousands of idle connections. After a GPU becomes
	// unhealthy, the interval stays at resendFirst for resendUnhealthyFor, because a new leader relies on Nomad,
	// which learns of the change only after 10 s.
	resendFirst        = 2 * time.Second
	resendFactor       = 4
	resendMax          = 4 * time.Minute
	resendUnhealthyFor = 15 * time.Second
	// maxQueuedOrders limits the orders queued for one keeper. A keeper whose queue overflows is disconnected, and
	// reports its state when it reconnects.
	maxQueuedOrders = 64
	// handoverGrace is how long an exiting agent keeps its connections open, so that nodes can follow its redirect to
	// the next leader.
	handoverGrace = 250 * time.Millisecond
)
