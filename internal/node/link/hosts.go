package link

import (
	"container/list"
	"context"
	"iter"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gangd/gangd/internal/mailbox"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// host is the liveness state of one machine. Processes that report the same GPUs belong to the same host.
type host struct {
	uuids []string
	node  string // Nomad node ID, as reported by the host's keepers
	// indexedGPUs is the number of entries in hostIndex.byUUID that point to this host. It is less than len(uuids) if
	// another host has claimed some of these GPUs.
	indexedGPUs int
	lastContact time.Time
	lastProbe   time.Time // when the host's keepers were last asked for a heartbeat
	silent      bool
	// heardLate is set if the host is not silent, and its last message came late. Without a driver plugin that is
	// normal, because keepers send heartbeats only once the host is late.
	heardLate bool
	// reconnectDelay is how long the host waits before it connects to the next leader.
	reconnectDelay time.Duration
	element        *list.Element // the host's element in hostIndex.byLastContact, or nil
	// driver is the latest stream of its driver plugin, or nil once that has ended.
	driver *driverStream
}

// hostIndex indexes the known hosts by GPU UUID and by the time of their last message.
type hostIndex struct {
	byUUID map[string]*host
	// known is the set of hosts in byUUID. It is much smaller than byUUID, so it is cheaper to iterate.
	known map[*host]bool
	// byLastContact lists the hosts that are not silent, ordered by their last message, oldest first.
	byLastContact *list.List
	heardLate     int // the number of hosts with heardLate
	// evictedAny is set once a silent host has been evicted.
	evictedAny bool
	addedCount int       // number of hosts ever added
	sweptAt    time.Time // time of the last scan for hosts to evict
}

func newHostIndex() hostIndex {
	return hostIndex{byUUID: make(map[string]*host), known: make(map[*host]bool), byLastContact: list.New()}
}

// find returns the host that has one of the GPUs, or nil.
func (all hostIndex) find(uuids []string) *host {
	for _, u := range uuids {
		if h := all.byUUID[u]; h != nil {
			return h
		}
	}
	return nil
}

// nextReconnectDelay spreads the hosts evenly over a window that grows with their number.
func (all *hostIndex) nextReconnectDelay() time.Duration {
	turn := all.addedCount % (len(all.known) + 1)
	all.addedCount++
	return time.Duration(turn) * reconnectSpacing % reconnectWindow
}

// checkGPULimits rejects a GPU list that no real host can have, because every reported GPU is kept in memory.
func (s *Server) checkGPULimits(uuids []string) error {
	if len(uuids) > cluster.MaxGPUsPerNode || slices.ContainsFunc(uuids, func(u string) bool { return len(u) > maxIDBytes }) {
		return status.Errorf(codes.InvalidArgument, "a host is limited to %d GPUs, with UUIDs of at most %d bytes", cluster.MaxGPUsPerNode, maxIDBytes)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.hosts.find(uuids)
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

// join returns the host that has one of the GPUs, or creates one. It adds any new GPUs to the host, and records
// contact with it.
func (s *Server) join(uuids []string) *host {
	s.mu.Lock()
	h := s.hosts.find(uuids)
	if h == nil {
		// The host may have been evicted earlier, and the observer would still consider it silent. Start it as
		// silent, so that HostResponsive is emitted.
		h = &host{lastContact: time.Now(), silent: s.hosts.evictedAny && len(uuids) > 0, reconnectDelay: s.hosts.nextReconnectDelay()}
	}
	for _, u := range uuids {
		if s.hosts.byUUID[u] != h {
			s.hosts.removeGPU(u)
			s.hosts.byUUID[u] = h
			s.hosts.known[h] = true
			if !slices.Contains(h.uuids, u) { // already listed if another host had claimed the GPU in the meantime
				h.uuids = append(h.uuids, u)
			}
			h.indexedGPUs++
		}
	}
	s.mu.Unlock()
	s.markAlive(h)
	return h
}

// rejoin is like join, for a client that has already joined h with the same GPUs. Every heartbeat calls it, so it
// does no lookup unless h is silent, or another host has claimed one of its GPUs.
func (s *Server) rejoin(h *host, uuids []string) *host {
	s.mu.Lock()
	unchanged := !h.silent && h.indexedGPUs == len(h.uuids)
	if unchanged {
		s.recordContact(h)
	}
	s.mu.Unlock()
	if unchanged {
		return h
	}
	return s.join(uuids)
}

// markAlive records a message from the host, and emits HostResponsive if the host was silent.
func (s *Server) markAlive(h *host) {
	s.mu.Lock()
	s.recordContact(h)
	wasSilent := h.silent
	s.mu.Unlock()
	if !wasSilent {
		return
	}
	s.eventMu.Lock()
	defer s.eventMu.Unlock()
	s.mu.Lock()
	wasSilent = h.silent
	h.silent = false
	s.recordContact(h) // the host may have left byLastContact while this goroutine waited for eventMu
	uuids := slices.Clone(h.uuids)
	s.mu.Unlock()
	if wasSilent {
		s.observe(HostResponsive{uuids})
	}
}

func (s *Server) recordContact(h *host) {
	now := time.Now()
	s.hosts.setHeardLate(h, h.driver != nil && h.lastContact.Before(s.lateCutoff(now)))
	h.lastContact = now
	s.lastContactInTerm = now
	if h.element == nil {
		h.element = s.hosts.byLastContact.PushBack(h)
	}
	s.hosts.byLastContact.MoveToBack(h.element)
}

func (all *hostIndex) setHeardLate(h *host, late bool) {
	switch {
	case late && !h.heardLate:
		all.heardLate++
	case !late && h.heardLate:
		all.heardLate--
	}
	h.heardLate = late
}

// LastContact returns when a message was last received from the host with this GPU.
func (s *Server) LastContact(uuid string) (time.Time, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if h := s.hosts.byUUID[uuid]; h != nil {
		return h.lastContact, true
	}
	return time.Time{}, false
}

// hostHealth reports whether the host of these GPUs is late with a heartbeat, and whether it is silent.
func (s *Server) hostHealth(uuids []string) (late, silent bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.hosts.find(uuids)
	if h == nil {
		return false, false
	}
	return h.silent || h.lastContact.Before(s.lateCutoff(time.Now())), h.silent
}

// lateCutoff returns the time before which a host's last heartbeat counts as late. The cutoff leaves time to probe a
// late host's keepers before the host counts as silent.
func (s *Server) lateCutoff(now time.Time) time.Time { return now.Add(-s.silenceLimit(now) * 2 / 3) }

// watchHosts emits HostSilent for silent hosts, and Isolated if the leader has lost contact with all hosts. Hosts get
// a grace period after this process has paused, and after it has become the leader and ended all streams.
func (s *Server) watchHosts(ctx context.Context) {
	tick := time.NewTicker(s.silentAfter / 19) // not a multiple of sendSlot, or every sample would see the same phase of a burst
	defer tick.Stop()
	last := time.Now()
	grace := last
	for {
		select {
		case <-ctx.Done():
			return
		case due := <-tick.C:
			s.turnstile.pass() // behind the heartbeats that have already arrived, to measure their delay
			s.recordLag(time.Now(), time.Since(due))
		}
		now := time.Now()
		s.mu.Lock()
		limit := s.silenceLimit(now)
		grace = later(grace, s.leaderSince.Add(reconnectWithin+limit))
		s.mu.Unlock()
		if now.Sub(last) > limit/2 {
			grace = later(grace, now.Add(limit))
		}
		last = now
		s.probeKeepers(now) // also during the grace period, because hosts are judged as soon as it ends
		if now.Before(grace) {
			continue
		}
		s.eventMu.Lock()
		for _, uuids := range s.markSilent(now.Add(-s.effectiveSilenceLimit(now))) {
			s.observe(HostSilent{uuids})
		}
		s.eventMu.Unlock()
		if s.becameIsolated(now) {
			s.observe(Isolated{})
		}
	}
}

// becameIsolated reports, once, that the leader had contact with hosts in its term and then had none for
// isolatedAfter. It is false for a leader that never had contact, so that leadership does not rotate while all nodes
// are down.
func (s *Server) becameIsolated(now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.leader.Self || s.lastContactInTerm.IsZero() || now.Sub(s.lastContactInTerm) < isolatedAfter {
		return false
	}
	s.lastContactInTerm = time.Time{}
	return true
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// evictAfter is how long a silent host is kept in memory.
const evictAfter = 24 * time.Hour

// markSilent marks the hosts whose last contact was before cutoff as silent, and returns the GPUs of each. It also
// evicts hosts that have been silent for evictAfter.
func (s *Server) markSilent(cutoff time.Time) [][]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var out [][]string
	for s.hosts.anyBefore(cutoff) {
		h := s.hosts.byLastContact.Remove(s.hosts.byLastContact.Front()).(*host)
		h.element = nil
		s.hosts.setHeardLate(h, false)
		if h.indexedGPUs > 0 && !h.silent {
			h.silent = true
			out = append(out, slices.Clone(h.uuids))
		}
	}
	if cutoff.Sub(s.hosts.sweptAt) >= time.Minute {
		s.hosts.sweptAt = cutoff
		for h := range s.hosts.known {
			if h.silent && h.lastContact.Before(cutoff.Add(-evictAfter)) {
				s.hosts.evictHost(h)
			}
		}
	}
	if over := len(s.hosts.byUUID) - maxKnownGPUs; over > 0 {
		s.hosts.evictSilent(over)
	}
	slices.SortFunc(out, slices.Compare[[]string])
	return out
}

// probeKeepers asks the keepers of late hosts for a heartbeat, and repeats the request if none arrives. The driver
// plugin normally sends heartbeats for them, but not while the node's Nomad agent restarts.
func (s *Server) probeKeepers(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	cutoff := s.lateCutoff(now)
	// In an overload, a driver's heartbeat is probably waiting to be read, so the probe is left to the next renewal.
	trustDrivers := s.leader.Overloaded || s.catchingUp(now)
	due := make(map[*host]bool)
	for h := range s.hosts.lastHeardBefore(cutoff) {
		if h.lastProbe.Before(cutoff) && (h.driver == nil || !trustDrivers) {
			h.lastProbe = now
			due[h] = true
		}
	}
	if len(due) == 0 {
		return
	}
	for _, k := range s.keepers {
		if len(k.uuids) > 0 && due[s.hosts.byUUID[k.uuids[0]]] {
			mailbox.Notify(k.probe)
		}
	}
}

// lastHeardBefore yields the hosts that are not silent, and had their last contact before cutoff.
func (all *hostIndex) lastHeardBefore(cutoff time.Time) iter.Seq[*host] {
	return func(yield func(*host) bool) {
		for e := all.byLastContact.Front(); e != nil; e = e.Next() {
			if h := e.Value.(*host); !h.lastContact.Before(cutoff) || !yield(h) {
				return
			}
		}
	}
}

// anyBefore reports whether a host that is not silent had its last contact before cutoff.
func (all *hostIndex) anyBefore(cutoff time.Time) bool {
	first := all.byLastContact.Front()
	return first != nil && first.Value.(*host).lastContact.Before(cutoff)
}

// removeGPU removes a GPU from the index, and drops its host if that was the host's last GPU.
func (all *hostIndex) removeGPU(uuid string) {
	h := all.byUUID[uuid]
	if h == nil {
		return
	}
	delete(all.byUUID, uuid)
	h.indexedGPUs--
	if h.indexedGPUs == 0 {
		delete(all.known, h)
	}
}

func (all *hostIndex) evictHost(h *host) {
	all.evictedAny = true
	for _, u := range h.uuids {
		if all.byUUID[u] == h {
			all.removeGPU(u)
		}
	}
}

// evictSilent drops up to n GPUs of silent hosts, starting with the hosts that have been silent longest.
func (all *hostIndex) evictSilent(n int) {
	var silent []string
	for u, h := range all.byUUID {
		if h.silent {
			silent = append(silent, u)
		}
	}
	slices.SortFunc(silent, func(a, b string) int { return all.byUUID[a].lastContact.Compare(all.byUUID[b].lastContact) })
	for _, u := range silent[:min(n, len(silent))] {
		all.evictedAny = true
		all.removeGPU(u)
	}
}
