package simtest

import (
	"errors"
	"time"

	"github.com/gangd/gangd/internal/agent/linkadapter"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// Times of the link, as in the package link. Its longer timeouts for a slow agent are not modelled.
const (
	renewInterval = 1200 * time.Millisecond
	deadAfter     = 2700 * time.Millisecond
	quietRenewals = 4
	backoffMin    = 50 * time.Millisecond
	backoffMax    = 2 * time.Second
	retellFirst   = 2 * time.Second
	retellMost    = 4 * time.Minute
	aloneAfter    = 5 * time.Second
	helloInterval = 20 * time.Second

	leaderlessFirst = time.Second
	leaderlessMost  = 4 * time.Second
)

// server is an agent's side of the link.
type server struct {
	*agent
	leader  *linkpb.Leader
	streams []*stream
	keepers map[link.Keeper]*stream
	hosts   []host
	// No host is suspected before grace; watched is when they were looked at last.
	grace, watched, renewed time.Time
	heardInTerm             time.Time // zero once it has stepped down for hearing no node
}

// host is what a server knows of a node.
type host struct {
	known, silent bool
	heard         time.Time
	driver        *stream // the newest of its driver plugin
}

func newServer(a *agent) server {
	return server{agent: a, leader: &linkpb.Leader{}, keepers: make(map[link.Keeper]*stream), hosts: make([]host, len(a.w.nodes)), watched: a.w.now}
}

// stream is one between a process of a node and an agent.
type stream struct {
	client   *client
	server   *server
	up, down pipe
	// Each side holds it for open until it hears otherwise.
	atNode, atAgent bool
	heard, since    time.Time // by the node
	unheard         int       // looks of the agent's at a stream that is dead
	keeper          link.Keeper
	admitted        bool
	// told: a device plugin has told its GPUs to the agent that leads, which ends the stream.
	told bool
	// leaving is true while the node waits for the agent to learn of a leader.
	leaving bool
}

// tell sends something to the node.
func (s *server) tell(st *stream, order *linkpb.KeeperOrder) {
	s.w.send(&st.down, func() {
		if !st.atNode {
			return
		}
		st.heard = s.w.now
		st.client.take(order)
	})
}

func leaderOrder(l *linkpb.Leader) *linkpb.KeeperOrder {
	return &linkpb.KeeperOrder{Fence: l.Fence, Order: &linkpb.KeeperOrder_Leader{Leader: l}}
}

// order sends an order of the core, under the present term.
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
		if st.atNode {
			s.w.events++
			st.heard = s.w.now
			st.client.take(order)
		}
	})
}

// lead says to all who leads. An agent that begins to lead ends its streams: all come back
// and say where they stand.
func (s *server) lead(self bool, term gang.Sealed) {
	s.leader = &linkpb.Leader{Self: self, Fence: link.FenceOf(term), Protocol: link.Protocol}
	if !self {
		s.follow()
		return
	}
	s.grace = s.w.now.Add(link.SilentAfter + backoffMax)
	s.heardInTerm = time.Time{}
	for _, st := range s.streams {
		st.client.wait = backoffMin
		s.drop(st)
	}
}

// follow tells what Consul told of who leads.
func (s *server) follow() {
	s.leader = &linkpb.Leader{Fence: new(linkpb.Fence), Protocol: link.Protocol}
	if sees := s.sees; sees != nil && sees != s.agent {
		s.leader.Address = sees.String()
	}
	for _, st := range s.streams {
		s.tell(st, leaderOrder(s.leader))
	}
}

// renew renews the leases of keepers, whoever leads, and notices streams that are dead.
func (s *server) renew() {
	if s.w.now.Sub(s.renewed) < renewInterval {
		return
	}
	s.renewed = s.w.now
	for _, st := range append([]*stream(nil), s.streams...) {
		if st.dead() {
			st.unheard++
			if st.unheard > quietRenewals {
				s.closed(st)
			}
			continue
		}
		st.unheard = 0
		if !st.admitted {
			s.tell(st, leaderOrder(s.leader))
			continue
		}
		s.tell(st, &linkpb.KeeperOrder{Fence: s.leader.Fence, Order: &linkpb.KeeperOrder_Lease{Lease: &linkpb.Lease{LeaseMillis: uint32(link.Lease.Milliseconds())}}})
	}
}

// dead reports whether nothing comes of a stream's other side any more.
func (st *stream) dead() bool {
	return !st.atNode || !st.client.node.up || st.client.w.net.cut[st.up.from][st.up.to]
}

// drop ends a stream from the agent's side.
func (s *server) drop(st *stream) {
	s.w.send(&st.down, func() { st.client.lost(st) })
	s.closed(st)
}

// closed: a stream has ended; that of a keeper is told, if it is its newest.
func (s *server) closed(st *stream) {
	if !st.atAgent {
		return
	}
	st.atAgent = false
	st.up.closed = true
	for i, o := range s.streams {
		if o == st {
			s.streams = append(s.streams[:i:i], s.streams[i+1:]...)
			break
		}
	}
	if h := &s.hosts[st.client.number]; h.driver == st {
		h.driver = nil
		s.hear(link.DriverGone{UUIDs: st.client.uuids})
	}
	if s.keepers[st.keeper] == st {
		delete(s.keepers, st.keeper)
		st.client.breaks++
		s.hear(link.KeeperGone{Keeper: st.keeper})
	}
}

// hear hands on what nodes say, if this agent leads.
func (s *server) hear(e link.Event) {
	if s.term == nil || !s.term.loaded {
		return
	}
	if in := linkadapter.Input(e); in != nil {
		s.w.planted.heard(s, in)
		s.term.observe(in)
	}
}

// die closes what a dead process had open.
func (s *server) die() {
	for _, st := range s.streams {
		st.atAgent = false
		st.up.closed = true
		st.down.closed = true
		if !s.w.net.cut[st.down.from][st.down.to] { // the kernel says so, else it is noticed
			s.w.after(s.w.delay(), func() { st.client.lost(st) })
		}
	}
	s.streams = nil
}

// woke gives everybody time to be heard after the process was stopped.
func (s *server) woke() { s.grace = s.w.now.Add(link.SilentAfter) }

// heardFrom notes a sign of life of a node.
func (s *server) heardFrom(n *node) {
	h := &s.hosts[n.number]
	h.known = true
	h.heard = s.w.now
	s.heardInTerm = s.w.now
	if h.silent {
		h.silent = false
		s.hear(link.HostHeard{UUIDs: n.uuids})
	}
}

// watchHosts suspects nodes that say nothing. Their processes beat, which is not played:
// a stream that is whole is heard.
func (s *server) watchHosts() {
	for _, st := range s.streams {
		if !st.dead() {
			s.heardFrom(st.client.node)
		}
	}
	if s.leader.Self && s.w.now.After(s.grace) && !s.heardInTerm.IsZero() && s.w.now.Sub(s.heardInTerm) > aloneAfter {
		s.heardInTerm = time.Time{}
		s.w.counts["leaders that heard no node"]++
		s.term.end(errors.New("no heartbeats from any node"))
		return
	}
	for i := range s.hosts {
		h := &s.hosts[i]
		if s.w.now.Before(s.grace) || !h.known || h.silent || s.w.now.Sub(h.heard) <= link.SilentAfter {
			continue
		}
		h.silent = true
		s.w.events++
		s.hear(link.HostSilent{UUIDs: s.w.nodes[i].uuids})
	}
}

// client is the side of a process on a node: it keeps one stream open, to the leader
// where one is known.
type client struct {
	*node
	alive func() bool
	// opened says hello, and what follows it.
	opened  func(*stream)
	take    func(*linkpb.KeeperOrder)
	stream  *stream
	leader  string
	wait    time.Duration
	looking bool
	exited  bool // only for plugins
	breaks  int  // streams of a keeper that agents saw end
}

// connect opens a stream as soon as it can.
func (c *client) connect() {
	if c.looking || c.stream != nil {
		return
	}
	c.looking = true
	pause := c.w.between(c.wait/2, c.wait)
	c.wait = min(max(2*c.wait, backoffMin), backoffMax)
	c.w.after(pause, func() {
		c.looking = false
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
		st := &stream{client: c, server: &to.link, atNode: true, atAgent: true, heard: c.w.now, since: c.w.now,
			up: pipe{from: c.place, to: to.place}, down: pipe{from: to.place, to: c.place}}
		c.stream = st
		c.watch(st)
		c.say(st, func() {
			if !st.atAgent {
				return
			}
			if c == c.driver {
				st.server.hosts[c.number].driver = st
			}
			st.server.streams = append(st.server.streams, st)
			st.server.tell(st, leaderOrder(st.server.leader))
		})
		c.opened(st)
	})
}

// say sends something to the agent, which takes it in when it is awake.
func (c *client) say(st *stream, arrive func()) {
	s := st.server
	c.w.send(&st.up, s.mine(func() {
		if st.atAgent {
			s.heardFrom(c.node)
			arrive()
		}
	}))
}

// watch ends a stream on which nothing was heard for long.
func (c *client) watch(st *stream) {
	c.w.after(st.heard.Add(deadAfter).Sub(c.w.now), func() {
		switch {
		case c.stream != st || !c.alive():
		case c.w.now.Sub(st.heard) >= deadAfter:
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
		c.rested(st)
	}
	if !st.atNode {
		return
	}
	st.atNode = false
	st.down.closed = true
	c.w.send(&st.up, st.server.mine(func() { st.server.closed(st) }))
}

// vanish ends a stream without a word, as a machine does that stops.
func (c *client) vanish() {
	if st := c.stream; st != nil {
		st.atNode = false
		st.down.closed = true
		c.stream = nil
	}
}

// rested says that a stream which ended was there for long enough to be opened again at once.
func (c *client) rested(st *stream) {
	if c.w.now.Sub(st.since) > backoffMax {
		c.wait = backoffMin
	}
}

// lost: the agent has ended the stream.
func (c *client) lost(st *stream) {
	st.atNode = false
	st.down.closed = true
	if c.stream == st {
		c.stream = nil
		c.rested(st)
		switch {
		case !c.alive():
		case st.told:
			c.tellLater()
		default:
			c.connect()
		}
	}
}

// leaveIfLeaderless tries another agent unless this one soon learns of a leader.
func (c *client) leaveIfLeaderless(st *stream) {
	if st.leaving {
		return
	}
	st.leaving = true
	c.w.after(c.w.between(leaderlessFirst, leaderlessMost), func() {
		st.leaving = false
		if c.stream == st && !st.server.leader.Self {
			c.close(st)
			c.connect()
		}
	})
}

// redirected goes to the agent that leads, if this one does not.
func (c *client) redirected(l *linkpb.Leader) bool {
	if l == nil || l.Self {
		return false
	}
	if l.Address == "" {
		c.leaveIfLeaderless(c.stream)
		return false
	}
	c.leader = l.Address
	c.wait = backoffMin
	c.close(c.stream)
	c.connect()
	return true
}
