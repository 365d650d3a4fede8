package staging

import (
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

const (
	// minDownloadTime is the latency of orders and reports, which even the smallest download has.
	minDownloadTime = time.Second
	// maxDoublings limits the backoff between rounds of downloads for one gang.
	maxDoublings = 6
)

// locality is where a node would get a gang's files from, best first.
type locality int

const (
	onDisk locality = iota
	arriving
	remote
	unavailable
)

// locate returns the worst locality among the pins, and the bytes that are remote.
func (s *Stager) locate(now time.Time, node string, pins gang.Pins) (l locality, bytes int64) {
	for _, pin := range pins {
		switch state, _ := s.tree.State(now, node, pin.Digest); state {
		case weights.Ready:
		case weights.Downloading:
			l = max(l, arriving)
		case weights.Failed:
			l = unavailable
		default:
			l = max(l, remote)
			bytes = bytes + s.missingBytes(now, node, pin)
		}
	}
	if capacity, known := s.tree.Capacity(node); l == remote && (!known || capacity < pins.Bytes()) {
		l = unavailable
	}
	return l, bytes
}

func (s *Stager) stalled(now time.Time, node string, pins gang.Pins) (longest time.Duration) {
	for _, pin := range pins {
		longest = max(longest, s.tree.Stalled(now, node, pin.Digest))
	}
	return longest
}

func (s *Stager) downloadTime(bytes int64) time.Duration {
	return time.Duration(float64(bytes) / s.tree.Speed() * float64(time.Second))
}

// stage downloads a backlog's versions to the nodes on which its gangs would start first. It
// reports whether it had to price the cluster.
func (s *Stager) stage(now time.Time, b *scheduler.Backlog, out *Result) bool {
	b.Gangs = slices.DeleteFunc(b.Gangs, func(id gang.ID) bool { return !s.engine.IsPending(id) })
	if len(b.Gangs) == 0 {
		return false
	}
	pins := s.gangs[b.Gangs[0]].pins
	if reason := s.impossible(now, pins); reason != "" {
		for _, id := range b.Gangs {
			out.Failed = append(out.Failed, Failure{id, reason})
		}
		return false
	}
	everywhere := !slices.ContainsFunc(pins, func(p gang.Pin) bool {
		return s.versions[p.Digest].summary.Ready < len(s.engine.Cluster().Nodes())
	})
	found := notWeights
	for i := 0; i < len(b.Sizes) && found != noObstacle && !everywhere; i++ {
		found = min(found, s.stageSize(now, b, b.Sizes[i].AfterTransfers()))
	}
	for i, id := range b.Gangs {
		g := s.gangs[id]
		if g.obstacle != found && i < maxProgressed {
			out.Progressed = append(out.Progressed, id)
		}
		g.obstacle = found
		g.unplaceable = found == notWeights && (!everywhere || b.Constrained)
	}
	return !everywhere
}

// impossible returns the reason why no node will ever have the pins, or "".
func (s *Stager) impossible(now time.Time, pins gang.Pins) string {
	for _, pin := range pins {
		if fault := s.versions[pin.Digest].summary.Invalid; fault.Code != "" {
			return fmt.Sprintf("%s cannot be used: %s", pin, fault.Message)
		}
	}
	return s.tooLarge(now, pins)
}

func (s *Stager) tooLarge(now time.Time, pins gang.Pins) string {
	var largest int64
	for _, n := range s.engine.Cluster().Nodes() {
		capacity, known := s.tree.Capacity(n.ID)
		if l, _ := s.locate(now, n.ID, pins); !known || capacity >= pins.Bytes() || l == onDisk {
			return ""
		}
		largest = max(largest, capacity)
	}
	if largest == 0 {
		return ""
	}
	return fmt.Sprintf("%s (%s) is larger than the cache of every node (at most %s): increase weights_max_mib",
		pins, weights.FormatBytes(pins.Bytes()), weights.FormatBytes(largest))
}

func (s *Stager) stageSize(now time.Time, b *scheduler.Backlog, r placement.Request) obstacle {
	first := s.gangs[b.Gangs[0]]
	var slots []slot
	for _, v := range s.engine.Vacancies(b, r, now) {
		l, bytes := s.locate(now, v.Node.ID, first.pins)
		next := slot{Vacancy: v, locality: l, download: s.downloadTime(bytes)}
		if l == arriving {
			next.stalled = s.stalled(now, v.Node.ID, first.pins)
			next.download = s.downloadTime(first.pins.Bytes())
		}
		slots = append(slots, next)
	}
	s.drainFor(now, b, r, slots)
	switch due := func(id gang.ID) bool { return !now.Before(s.gangs[id].nextRound) }; {
	case !fits(slots, r, unavailable):
		return notWeights
	case !fits(slots, r, remote):
		return noCache
	case fits(slots, r, arriving) && !slices.ContainsFunc(b.Gangs, due):
		return noObstacle
	}
	p := pricing{load: b.Load}
	if fits(slots, r, onDisk) {
		// The engine has not started the gangs on those nodes, so they are not as free as they look.
		p.queue = now.Sub(first.queued)
		if !b.Reserved.IsZero() {
			p.queue = b.Reserved.Sub(now)
		}
		p.credit = s.versions[first.pins[0].Digest].waited
	}
	slots = slices.DeleteFunc(slots, func(s slot) bool { return s.locality == unavailable })
	for i := range slots {
		slots[i].price = p.of(slots[i])
	}
	s.download(now, b, cheapest(slots, r, len(b.Gangs)))
	return noObstacle
}

// pricing estimates the time until a member runs on a node, which may have the version in GPU memory, have it on
// disk, or need a download. That time is a slot's price.
type pricing struct {
	load time.Duration
	// queue is the minimum wait on the nodes that have the files.
	queue time.Duration
	// credit makes a download cheaper by the time that gangs have already waited for the
	// version's nodes. Otherwise many short waits would never justify one.
	credit time.Duration
}

func (p pricing) of(s slot) time.Duration {
	switch {
	case s.stalled > 0: // assume that it stalls for as long again, and then starts over
		return s.stalled + max(s.FreeIn, s.download) + minDownloadTime + p.load
	case s.locality == arriving:
		return 0 // the download is a sunk cost
	case s.locality == remote:
		return max(s.FreeIn, s.download-p.credit) + minDownloadTime + p.load
	case s.Warm:
		return max(s.FreeIn, p.queue)
	}
	return max(s.FreeIn, p.queue) + p.load
}

func (s *Stager) download(now time.Time, b *scheduler.Backlog, slots []slot) {
	pins := s.gangs[b.Gangs[0]].pins
	started := false
	for _, chosen := range slots {
		for _, pin := range pins {
			started = s.Want(now, chosen.Node.ID, pin) || started
		}
	}
	if !started {
		return
	}
	for _, pin := range pins {
		v := s.versions[pin.Digest]
		v.waited = 0
		v.summary = s.tree.Summarize(pin.Digest)
	}
	for _, id := range b.Gangs {
		g := s.gangs[id]
		g.nextRound = now.Add((minDownloadTime + s.downloadTime(pins.Bytes())) << g.rounds)
		g.rounds = min(g.rounds+1, maxDoublings)
	}
}
