package link

import (
	"container/list"
	"context"
	"runtime"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gangd/gangd/internal/mailbox"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// host is the machine whose processes speak of the same GPUs.
type host struct {
	uuids []string
	node  string // its ID in Nomad, as its keepers report it
	// found is by how many of its GPUs it is found: others may be another host's by now.
	found  int
	heard  time.Time
	asked  time.Time // when its keepers were asked for a sign of life last
	silent bool
	// reconnectDelay is the host's turn to reach the next leader.
	reconnectDelay time.Duration
	place          *list.Element // in hosts.byHeard, or nil
	// driver is the latest stream of its driver plugin, or nil once that has ended.
	driver *driverStream
}

// hosts finds a host by any of its GPUs.
type hosts struct {
	byUUID map[string]*host
	// known are those that are found by a GPU: there are far fewer than GPUs.
	known map[*host]bool
	// byHeard has the hosts that are not silent, the least recently heard first.
	byHeard *list.List
	// forgot: one that was silent is not here any more.
	forgot bool
	joined int       // hosts ever
	swept  time.Time // the last search for hosts to forget
}

func newHosts() hosts {
	return hosts{byUUID: make(map[string]*host), known: make(map[*host]bool), byHeard: list.New()}
}

// of returns the host that has one of the GPUs; nil where none is known.
func (all hosts) of(uuids []string) *host {
	for _, u := range uuids {
		if h := all.byUUID[u]; h != nil {
			return h
		}
	}
	return nil
}

// nextReconnectDelay spreads the hosts evenly over a window that grows with their number.
func (all *hosts) nextReconnectDelay() time.Duration {
	turn := all.joined % (len(all.known) + 1)
	all.joined++
	return time.Duration(turn) * reconnectSpacing % reconnectWindow
}

// plausible refuses GPUs that no host can have: each that is told of is remembered.
func (s *Server) plausible(uuids []string) error {
	if len(uuids) > cluster.MaxGPUsPerNode || slices.ContainsFunc(uuids, func(u string) bool { return len(u) > maxIDBytes }) {
		return status.Errorf(codes.InvalidArgument, "a host is limited to %d GPUs, with UUIDs of at most %d bytes", cluster.MaxGPUsPerNode, maxIDBytes)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.hosts.of(uuids)
	if h == nil {
		return nil
	}
	known := len(h.uuids)
	for _, u := range uuids {
		if s.hosts.byUUID[u] != h {
			known++
		}
	}
	if known > maxHostGPUs {
		return status.Errorf(codes.ResourceExhausted, "this host has reported too many distinct GPUs (%d) since gangd started", known)
	}
	return nil
}

// join returns the host that has one of the GPUs, or makes one. A fuller
// inventory widens the host.
func (s *Server) join(uuids []string) *host {
	s.mu.Lock()
	h := s.hosts.of(uuids)
	if h == nil {
		// It may be one that was forgotten: who was told that it is silent holds it for that still.
		h = &host{heard: time.Now(), silent: s.hosts.forgot && len(uuids) > 0, reconnectDelay: s.hosts.nextReconnectDelay()}
	}
	for _, u := range uuids {
		if s.hosts.byUUID[u] != h {
			s.hosts.forget(u)
			s.hosts.byUUID[u] = h
			s.hosts.known[h] = true
			if !slices.Contains(h.uuids, u) { // else another host told of it meanwhile
				h.uuids = append(h.uuids, u)
			}
			h.found++
		}
	}
	s.mu.Unlock()
	s.hear(h)
	return h
}

// rejoin is join for a client that has joined h with the same GPUs. Every heartbeat calls it, so
// it looks up nothing unless h is silent, or another host has taken one of its GPUs.
func (s *Server) rejoin(h *host, uuids []string) *host {
	s.mu.Lock()
	unchanged := !h.silent && h.found == len(h.uuids)
	if unchanged {
		s.noteHeard(h)
	}
	s.mu.Unlock()
	if unchanged {
		return h
	}
	return s.join(uuids)
}

// hear notes a sign of life.
func (s *Server) hear(h *host) {
	s.mu.Lock()
	s.noteHeard(h)
	back := h.silent
	s.mu.Unlock()
	if !back {
		return
	}
	s.tell.Lock()
	defer s.tell.Unlock()
	s.mu.Lock()
	back = h.silent
	h.silent = false
	s.noteHeard(h) // it may have left byHeard during the wait for tell
	uuids := slices.Clone(h.uuids)
	s.mu.Unlock()
	if back {
		s.observe(HostHeard{uuids})
	}
}

func (s *Server) noteHeard(h *host) {
	h.heard = time.Now()
	s.heardInTerm = h.heard
	if h.place == nil {
		h.place = s.hosts.byHeard.PushBack(h)
	}
	s.hosts.byHeard.MoveToBack(h.place)
}

// LastHeard returns when something was last heard from the host with this GPU.
func (s *Server) LastHeard(uuid string) (time.Time, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if h := s.hosts.byUUID[uuid]; h != nil {
		return h.heard, true
	}
	return time.Time{}, false
}

// hostHealth reports whether the host of these GPUs is late with a heartbeat, and whether it is silent.
func (s *Server) hostHealth(uuids []string) (late, silent bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.hosts.of(uuids)
	if h == nil {
		return false, false
	}
	return h.silent || h.heard.Before(s.lateBefore(time.Now())), h.silent
}

// lateBefore returns the time before which a last heartbeat is overdue. That leaves time to ask the host's keepers.
func (s *Server) lateBefore(now time.Time) time.Time { return now.Add(-s.silenceLimit(now) * 2 / 3) }

// watchHosts reports silent hosts, and that the leader hears none. Hosts get time to be
// heard after a pause of this process, and after it has ended all streams to lead.
func (s *Server) watchHosts(ctx context.Context) {
	tick := time.NewTicker(s.silentAfter / 18)
	defer tick.Stop()
	last := time.Now()
	grace := last
	for {
		select {
		case <-ctx.Done():
			return
		case due := <-tick.C:
			runtime.Gosched() // a timer jumps the run queue, whose delay is to be measured
			s.recordLag(time.Now(), time.Since(due))
		}
		now := time.Now()
		s.mu.Lock()
		limit := s.silenceLimit(now)
		grace = later(grace, s.ledSince.Add(reconnectWithin+limit))
		s.mu.Unlock()
		if now.Sub(last) > limit/2 {
			grace = later(grace, now.Add(limit))
		}
		last = now
		s.askKeepers(now) // also during the grace period, which ends with a verdict
		if now.Before(grace) {
			continue
		}
		s.tell.Lock()
		for _, uuids := range s.silentSince(now.Add(-s.verdictLimit(now))) {
			s.observe(HostSilent{uuids})
		}
		s.tell.Unlock()
		if s.becameAlone(now) {
			s.observe(Alone{})
		}
	}
}

// becameAlone reports, once, that the leader heard hosts in its term and then none for aloneAfter.
// A leader that never heard one stays, so agents do not take turns while all nodes are down.
func (s *Server) becameAlone(now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.leader.Self || s.heardInTerm.IsZero() || now.Sub(s.heardInTerm) < aloneAfter {
		return false
	}
	s.heardInTerm = time.Time{}
	return true
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// forgetAfter is how long a silent host is remembered.
const forgetAfter = 24 * time.Hour

// silentSince marks and returns the hosts last heard before then, by their
// GPUs, and forgets those that have been silent for long.
func (s *Server) silentSince(then time.Time) [][]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var out [][]string
	for s.hosts.anyBefore(then) {
		h := s.hosts.byHeard.Remove(s.hosts.byHeard.Front()).(*host)
		h.place = nil
		if h.found > 0 && !h.silent {
			h.silent = true
			out = append(out, slices.Clone(h.uuids))
		}
	}
	if then.Sub(s.hosts.swept) >= time.Minute {
		s.hosts.swept = then
		for h := range s.hosts.known {
			if h.silent && h.heard.Before(then.Add(-forgetAfter)) {
				s.hosts.forgetHost(h)
			}
		}
	}
	if over := len(s.hosts.byUUID) - maxKnownGPUs; over > 0 {
		s.hosts.forgetSilent(over)
	}
	slices.SortFunc(out, slices.Compare[[]string])
	return out
}

// askKeepers has the keepers of late hosts give a sign of life, and again where none comes. Their driver
// plugins beat for them, but do not while Nomad's agent there starts anew.
func (s *Server) askKeepers(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	then := s.lateBefore(now)
	if !s.hosts.anyBefore(then) {
		return
	}
	for _, k := range s.keepers {
		if len(k.uuids) == 0 {
			continue
		}
		h := s.hosts.byUUID[k.uuids[0]]
		if h == nil || !h.heard.Before(then) || !h.asked.Before(then) && !h.asked.Equal(now) {
			continue
		}
		if (s.leader.Overloaded || s.catchingUp(now)) && h.driver != nil {
			continue // its heartbeat is probably waiting to be read, so the next renewal asks
		}
		h.asked = now
		mailbox.Notify(k.ask)
	}
}

// anyBefore reports whether a host that is not silent was last heard before then.
func (all *hosts) anyBefore(then time.Time) bool {
	first := all.byHeard.Front()
	return first != nil && first.Value.(*host).heard.Before(then)
}

// forget has nobody found by a GPU.
func (all *hosts) forget(uuid string) {
	h := all.byUUID[uuid]
	if h == nil {
		return
	}
	delete(all.byUUID, uuid)
	h.found--
	if h.found == 0 {
		delete(all.known, h)
	}
}

func (all *hosts) forgetHost(h *host) {
	all.forgot = true
	for _, u := range h.uuids {
		if all.byUUID[u] == h {
			all.forget(u)
		}
	}
}

// forgetSilent drops up to n GPUs of hosts that are silent, those first that are so for longest.
func (all *hosts) forgetSilent(n int) {
	var silent []string
	for u, h := range all.byUUID {
		if h.silent {
			silent = append(silent, u)
		}
	}
	slices.SortFunc(silent, func(a, b string) int { return all.byUUID[a].heard.Compare(all.byUUID[b].heard) })
	for _, u := range silent[:min(n, len(silent))] {
		all.forgot = true
		all.forget(u)
	}
}
