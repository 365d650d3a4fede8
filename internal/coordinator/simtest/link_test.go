package simtest

import (
	"errors"
	"time"

	"github.com/gangd/gangd/internal/agent/linkadapter"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// The link's intervals and timeouts. They mirror those in package link, whose longer timeouts for a slow agent are
// not simulated.
const (
	renewInterval  = 1200 * time.Millisecond
	deadAfter      = 2700 * time.Millisecond
	quietRenewals  = 4
	backoffMin     = 50 * time.Millisecond
	backoffMax     = 2 * time.Second
	reinventoryMin = 2 * time.Second
	reinventoryMax = 4 * time.Minute
	isolatedAfter  = 5 * time.Second
	helloInterval  = 20 * time.Second

	leaderlessMin = time.Second
	leaderlessMax = 4 * time.Second
)

// server is an agent's side of the link.
type server struct {
	*agent
	leader  *linkpb.Leader
	streams []*stream
	keepers map[link.Keeper]*stream
	hosts   []host
	// No host is reported silent before graceEnd. watched is when the hosts were last checked, and renewed is when
	// the leases were last renewed.
	graceEnd, watched, renewed time.Time
	lastNodeContact            time.Time // the last contact with any node in this term; zero once the agent has stepped down because there was no contact
}

// host is a server's state for one node.
type host struct {
	known, silent bool
	lastContact   time.Time
	driver        *stream // the newest stream of its driver plugin
}

func newServer(a *agent) server {
	return server{agent: a, leader: &linkpb.Leader{}, keepers: make(map[link.Keeper]*stream), hosts: make([]host, len(a.w.nodes)), watched: a.w.now}
}

// stream is a connection between a node's process and an agent.
type stream struct {
	client   *client
	server   *server
	up, down pipe
	// openAtNode and openAtAgent are each side's view of the stream. A side considers it open until it learns otherwise.
	openAtNode, openAtAgent bool
	lastReceived, since     time.Time // when the node last received a message, and when it connected
	missedRenewals          int       // the number of consecutive lease renewals at which the stream was dead
	keeper                  link.Keeper
	admitted                bool
	// inventorySent is true once a device plugin has reported its GPUs to the leader, which then closes the stream.
	inventorySent bool
	// awaitsLeader is true while the node waits for the agent to learn of a leader. The node then tries another agent.
	awaitsLeader bool
}

// sendToNode sends a message to the node.
func (s *server) sendToNode(st *stream, order *linkpb.KeeperOrder) {
	s.w.send(&st.down, func() {
		if !st.openAtNode {
			return
		}
		st.lastReceived = s.w.now
		st.client.receive(order)
	})
}

func leaderOrder(l *linkpb.Leader) *linkpb.KeeperOrder {
	return &linkpb.KeeperOrder{Fence: l.Fence, Order: &linkpb.KeeperOrder_Leader{Leader: l}}
}

// order sends one of the core's orders, with the current term's fence.
func (s *server) order(to link.Keeper, order *linkpb.KeeperOrder) {
	order.Fence = s.leader.Fence
	st := s.keepers[to]
	if st == nil {
		return
	}
	switch order.Order.(type) {
	case *linkpb.KeeperOrder_Admitted:
		st.admitted = true
	case *linkpb.KeeperOrder_NotAdmitted:
		st.admitted = false
	}
	s.w.send(&st.down, func() {
		if st.openAtNode {
			s.w.events++
			st.lastReceived = s.w.now
			st.client.receive(order)
		}
	})
}

// lead announces a change of leadership. A new leader closes its streams, so that all nodes reconnect and resend their state.
func (s *server) lead(self bool, term gang.Sealed) {
	s.leader = &linkpb.Leader{Self: self, Fence: link.FenceOf(term), Protocol: link.Protocol}
	if !self {
		s.follow()
		return
	}
	s.graceEnd = s.w.now.Add(link.SilentAfter + backoffMax)
	s.lastNodeContact = time.Time{}
	for _, st := range s.streams {
		st.client.backoff = backoffMin
		s.drop(st)
	}
}

// follow sends nodes the leader that Consul last reported.
func (s *server) follow() {
	s.leader = &linkpb.Leader{Fence: new(linkpb.Fence), Protocol: link.Protocol}
	if leader := s.knownLeader; leader != nil && leader != s.agent {
		s.leader.Address = leader.String()
	}
	for _, st := range s.streams {
		s.sendToNode(st, leaderOrder(s.leader))
	}
}

// renew renews keepers' leases, whether or not this agent leads, and detects dead streams.
func (s *server) renew() {
	if s.w.now.Sub(s.renewed) < renewInterval {
		return
	}
	s.renewed = s.w.now
	for _, st := range append([]*stream(nil), s.streams...) {
		if st.dead() {
			st.missedRenewals++
			if st.missedRenewals > quietRenewals {
				s.closed(st)
			}
			continue
		}
		st.missedRenewals = 0
		if !st.admitted {
			s.sendToNode(st, leaderOrder(s.leader))
			continue
		}
		s.sendToNode(st, &linkpb.KeeperOrder{Fence: s.leader.Fence, Order: &linkpb.KeeperOrder_Lease{Lease: &linkpb.Lease{LeaseMillis: uint32(link.Lease.Milliseconds())}}})
	}
}

// dead reports whether the agent can no longer receive anything on the stream.
func (st *stream) dead() bool {
	return !st.openAtNode || !st.client.node.up || st.client.w.net.cut[st.up.from][st.up.to]
}

// drop ends a stream from the agent's side.
func (s *server) drop(st *stream) {
	s.w.send(&st.down, func() { st.client.lost(st) })
	s.closed(st)
}

// closed handles the end of a stream. It notifies the core if this was the newest stream of a keeper or driver plugin.
func (s *server) closed(st *stream) {
	if !st.openAtAgent {
		return
	}
	st.openAtAgent = false
	st.up.closed = true
	for i, o := range s.streams {
		if o == st {
			s.streams = append(s.streams[:i:i], s.streams[i+1:]...)
			break
		}
	}
	if h := &s.hosts[st.client.number]; h.driver == st {
		h.driver = nil
		s.forward(link.DriverGone{UUIDs: st.client.uuids})
	}
	if s.keepers[st.keeper] == st {
		delete(s.keepers, st.keeper)
		st.client.disconnects++
		s.forward(link.KeeperGone{Keeper: st.keeper})
	}
}

// forward passes a node's event to the core if this agent is the leader.
func (s *server) forward(e link.Event) {
	if s.term == nil || !s.term.loaded {
		return
	}
	if in := linkadapter.Input(e); in != nil {
		s.w.mutation.beforeInput(s, in)
		s.term.observe(in)
	}
}

// die closes the streams of an agent that has died.
func (s *server) die() {
	for _, st := range s.streams {
		st.openAtAgent = false
		st.up.closed = true
		st.down.closed = true
		if !s.w.net.cut[st.down.from][st.down.to] { // the kernel resets the connection; otherwise the node times out
			s.w.after(s.w.delay(), func() { st.client.lost(st) })
		}
	}
	s.streams = nil
}

// resumed gives all nodes a grace period after the agent's process was paused.
func (s *server) resumed() { s.graceEnd = s.w.now.Add(link.SilentAfter) }

// recordContact records a sign of life from a node.
func (s *server) recordContact(n *node) {
	h := &s.hosts[n.number]
	h.known = true
	h.lastContact = s.w.now
	s.lastNodeContact = s.w.now
	if h.silent {
		h.silent = false
		s.forward(link.HostResponsive{UUIDs: n.uuids})
	}
}

// watchHosts reports silent nodes. Heartbeats are not simulated: any intact stream counts as contact.
func (s *server) watchHosts() {
	for _, st := range s.streams {
		if !st.dead() {
			s.recordContact(st.client.node)
		}
	}
	if s.leader.Self && s.w.now.After(s.graceEnd) && !s.lastNodeContact.IsZero() && s.w.now.Sub(s.lastNodeContact) > isolatedAfter {
		s.lastNodeContact = time.Time{}
		s.w.counts["leaders cut off from all nodes"]++
		s.term.end(errors.New("no heartbeats from any node"))
		return
	}
	for i := range s.hosts {
		h := &s.hosts[i]
		if s.w.now.Before(s.graceEnd) || !h.known || h.silent || s.w.now.Sub(h.lastContact) <= link.SilentAfter {
			continue
		}
		h.silent = true
		s.w.events++
		s.forward(link.HostSilent{UUIDs: s.w.nodes[i].uuids})
	}
}

// client is the node's side of the link. It keeps one stream open, to the leader if one is known.
type client struct {
	*node
	alive func() bool
	// opened sends the hello and the reports that follow it.
	opened      func(*stream)
	receive     func(*linkpb.KeeperOrder)
	stream      *stream
	leader      string
	backoff     time.Duration
	connecting  bool
	exited      bool // the plugin's process has exited; unused for keepers
	disconnects int  // number of this keeper's streams that agents saw close
}

// connect opens a stream, and retries with backoff until it succeeds.
func (c *client) connect() {
	if c.connecting || c.stream != nil {
		return
	}
	c.connecting = true
	pause := c.w.between(c.backoff/2, c.backoff)
	c.backoff = min(max(2*c.backoff, backoffMin), backoffMax)
	c.w.after(pause, func() {
		c.connecting = false
		if !c.alive() {
			return
		}
		to := c.w.agents[c.w.rng.IntN(len(c.w.agents))]
		for _, a := range c.w.agents {
			if a.String() == c.leader {
				to = a
			}
		}
		c.leader = ""
		if !to.up || c.w.net.cut[c.place][to.place] {
			c.connect()
			return
		}
		st := &stream{client: c, server: &to.link, openAtNode: true, openAtAgent: true, lastReceived: c.w.now, since: c.w.now,
			up: pipe{from: c.place, to: to.place}, down: pipe{from: to.place, to: c.place}}
		c.stream = st
		c.watch(st)
		c.sendToAgent(st, func() {
			if !st.openAtAgent {
				return
			}
			if c == c.driver {
				st.server.hosts[c.number].driver = st
			}
			st.server.streams = append(st.server.streams, st)
			st.server.sendToNode(st, leaderOrder(st.server.leader))
		})
		c.opened(st)
	})
}

// sendToAgent sends a message to the agent, which handles it once it is not paused.
func (c *client) sendToAgent(st *stream, arrive func()) {
	s := st.server
	c.w.send(&st.up, s.whileAlive(func() {
		if st.openAtAgent {
			s.recordContact(c.node)
			arrive()
		}
	}))
}

// watch closes the stream after deadAfter without a message.
func (c *client) watch(st *stream) {
	c.w.after(st.lastReceived.Add(deadAfter).Sub(c.w.now), func() {
		switch {
		case c.stream != st || !c.alive():
		case c.w.now.Sub(st.lastReceived) >= deadAfter:
			c.close(st)
			c.connect()
		default:
			c.watch(st)
		}
	})
}

// close ends a stream from the node's side.
func (c *client) close(st *stream) {
	if c.stream == st {
		c.stream = nil
		c.resetBackoff(st)
	}
	if !st.openAtNode {
		return
	}
	st.openAtNode = false
	st.down.closed = true
	c.w.send(&st.up, st.server.whileAlive(func() { st.server.closed(st) }))
}

// vanish drops the stream without notifying the agent, as a machine crash does.
func (c *client) vanish() {
	if st := c.stream; st != nil {
		st.openAtNode = false
		st.down.closed = true
		c.stream = nil
	}
}

// resetBackoff resets the reconnect delay if the closed stream had lasted long enough.
func (c *client) resetBackoff(st *stream) {
	if c.w.now.Sub(st.since) > backoffMax {
		c.backoff = backoffMin
	}
}

// lost handles a stream that the agent has closed.
func (c *client) lost(st *stream) {
	st.openAtNode = false
	st.down.closed = true
	if c.stream == st {
		c.stream = nil
		c.resetBackoff(st)
		switch {
		case !c.alive():
		case st.inventorySent:
			c.scheduleInventory()
		default:
			c.connect()
		}
	}
}

// leaveIfLeaderless tries another agent unless this one soon learns of a leader.
func (c *client) leaveIfLeaderless(st *stream) {
	if st.awaitsLeader {
		return
	}
	st.awaitsLeader = true
	c.w.after(c.w.between(leaderlessMin, leaderlessMax), func() {
		st.awaitsLeader = false
		if c.stream == st && !st.server.leader.Self {
			c.close(st)
			c.connect()
		}
	})
}

// redirected reconnects to the leader if l names another agent, and reports whether it did.
func (c *client) redirected(l *linkpb.Leader) bool {
	if l == nil || l.Self {
		return false
	}
	if l.Address == "" {
		c.leaveIfLeaderless(c.stream)
		return false
	}
	c.leader = l.Address
	c.backoff = backoffMin
	c.close(c.stream)
	c.connect()
	return true
}
