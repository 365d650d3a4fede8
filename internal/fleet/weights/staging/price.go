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
	// maxDoublings limits how often the delay between rounds of downloads for one gang is doubled.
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
			bytes += s.missingBytes(now, node, pin)
		}
	}
	if capacity, known := s.tree.Capacity(node); l == remote && (!known || capacity < pins.Bytes()) {
		l = unavailable
	}
	return l, bytes
}

func (s *Stager) longestStall(now time.Time, node string, pins gang.Pins) (longest time.Duration) {
	for _, pin := range pins {
		longest = max(longest, s.tree.Stalled(now, node, pin.Digest))
	}
	return longest
}

func (s *Stager) downloadTime(bytes int64) time.Duration {
	return time.Duration(float64(bytes) / s.tree.Speed() * float64(time.Second))
}

// stage downloads a backlog's versions to the nodes on which its gangs would start first. It reports whether it had
// to estimate start times on the nodes, which is the expensive step.
func (s *Stager) stage(now time.Time, b *scheduler.Backlog, out *Result) bool {
	b.Gangs = slices.DeleteFunc(b.Gangs, func(id gang.ID) bool { return !s.engine.IsPending(id) })
	if len(b.Gangs) == 0 {
		return false
	}
	pins := s.gangs[b.Gangs[0]].pins
	if reason := s.impossibleReason(now, pins); reason != "" {
		for _, id := range b.Gangs {
			out.Failed = append(out.Failed, Failure{id, reason})
		}
		return false
	}
	onAllNodes := !slices.ContainsFunc(pins, func(p gang.Pin) bool {
		return s.versions[p.Digest].summary.Ready < len(s.engine.Cluster().Nodes())
	})
	smallestObstacle := notWeights
	for i := 0; i < len(b.Sizes) && smallestObstacle != noObstacle && !onAllNodes; i++ {
		smallestObstacle = min(smallestObstacle, s.stageSize(now, b, b.Sizes[i].AfterTransfers()))
	}
	for i, id := range b.Gangs {
		g := s.gangs[id]
		if g.obstacle != smallestObstacle && i < maxProgressed {
			out.Progressed = append(out.Progressed, id)
		}
		g.obstacle = smallestObstacle
		g.unplaceable = smallestObstacle == notWeights && (!onAllNodes || b.Constrained)
	}
	return !onAllNodes
}

// impossibleReason returns the reason why no node will ever have the pins, or "".
func (s *Stager) impossibleReason(now time.Time, pins gang.Pins) string {
	for _, pin := range pins {
		if fault := s.versions[pin.Digest].summary.Invalid; fault.Code != "" {
			return fmt.Sprintf("%s cannot be used: %s", pin, fault.Message)
		}
	}
	return s.tooLargeReason(now, pins)
}

// tooLargeReason returns a message if the pins are larger than the cache of every node, or else "".
func (s *Stager) tooLargeReason(now time.Time, pins gang.Pins) string {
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

// stageSize starts the downloads for one of the sizes at which a backlog's gangs can run. It returns the reason why
// downloads cannot help, if there is one.
func (s *Stager) stageSize(now time.Time, b *scheduler.Backlog, r placement.Request) obstacle {
	first := s.gangs[b.Gangs[0]]
	var slots []slot
	for _, v := range s.engine.Vacancies(b, r, now) {
		l, bytes := s.locate(now, v.Node.ID, first.pins)
		next := slot{Vacancy: v, locality: l, downloadTime: s.downloadTime(bytes)}
		if l == arriving {
			next.stalledFor = s.longestStall(now, v.Node.ID, first.pins)
			next.downloadTime = s.downloadTime(first.pins.Bytes())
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
	p := pricing{loadTime: b.Load}
	if fits(slots, r, onDisk) {
		// Enough nodes have the files, but the engine has not started the gangs there. Those nodes are therefore less
		// free than their vacancies suggest, so assume a wait.
		p.queueTime = now.Sub(first.queued)
		if !b.Reserved.IsZero() {
			p.queueTime = b.Reserved.Sub(now)
		}
		p.credit = s.versions[first.pins[0].Digest].waited
	}
	slots = slices.DeleteFunc(slots, func(s slot) bool { return s.locality == unavailable })
	for i := range slots {
		slots[i].price = p.priceOf(slots[i])
	}
	s.startDownloads(now, b, cheapestSlots(slots, r, len(b.Gangs)))
	return noObstacle
}

// pricing estimates the time until a member runs on a node, which may have the version in GPU memory, have it on
// disk, or need a download. That time is a slot's price.
type pricing struct {
	// loadTime is the time to load the model into GPU memory.
	loadTime time.Duration
	// queueTime is the minimum wait on the nodes that have the files.
	queueTime time.Duration
	// credit is the time that gangs have already waited for the nodes that have the version. It is subtracted from
	// the time of a download. Otherwise many short waits would never justify a download.
	credit time.Duration
}

// priceOf returns the estimated time until a member could run in the slot.
func (p pricing) priceOf(s slot) time.Duration {
	switch {
	case s.stalledFor > 0: // assume that the download stalls for as long again, and then starts over
		return s.stalledFor + max(s.FreeIn, s.downloadTime) + minDownloadTime + p.loadTime
	case s.locality == arriving:
		return 0 // the download is already running, so choosing this node costs nothing more
	case s.locality == remote:
		return max(s.FreeIn, s.downloadTime-p.credit) + minDownloadTime + p.loadTime
	case s.Warm:
		return max(s.FreeIn, p.queueTime)
	}
	return max(s.FreeIn, p.queueTime) + p.loadTime
}

// startDownloads starts the downloads on the slots' nodes, and delays the next round for the backlog's gangs.
func (s *Stager) startDownloads(now time.Time, b *scheduler.Backlog, slots []slot) {
	pins := s.gangs[b.Gangs[0]].pins
	started := false
	for _, chosen := range slots {
		for _, pin := range pins {
			if s.RequestDownload(now, chosen.Node.ID, pin) {
				started = true
			}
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
