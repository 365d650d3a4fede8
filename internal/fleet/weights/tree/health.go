package tree

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/fleet/weights"
)

const (
	// These are the times for which a peer is avoided as a source, after a child has found it unavailable, corrupt or slow.
	unavailableBan = 30 * time.Second
	corruptBan     = 10 * time.Minute
	slowPenalty    = time.Minute
	// maxBlames is how many peers in a row a node may report as failed. After that, the node itself is the more likely cause.
	maxBlames = 3

	// A transfer is slow if, over rateWindow, it runs slowFactor times below the expected
	// rate and would take longer than tolerableTime to finish.
	rateWindow    = 4 * time.Second
	slowFactor    = 4
	tolerableTime = 30 * time.Second

	// stallTime is how long a download may go without progress before others are preferred.
	stallTime = time.Minute
	// unpackStallTime replaces stallTime during unpacking, because syncing a large layer shows no progress.
	unpackStallTime = 10 * time.Minute

	// originPause is the delay between attempts to read a failing origin. After originTimeout, the downloads fail.
	originPause   = 2 * time.Second
	originTimeout = 10 * time.Minute
)

// health holds the observations of a replica's transfers.
type health struct {
	// received is the last reported Copy.Received. receivedBefore is the part of it that does not count toward the
	// measured speed, because this Planner did not time it.
	received, receivedBefore int64
	sample                   sample
	rate                     float64 // bytes per second, over the last rateWindow
	// The replica gets no new children until bannedUntil, and gets them only as a last resort until slowUntil.
	bannedUntil, slowUntil time.Time
	// blames counts the sources that have failed since the replica's last progress. slowSourceChanges counts the
	// sources that were replaced for being slow.
	blames, slowSourceChanges int
	slowSource                string
	originFailedAt            time.Time
	// progressedAt is when the replica last verified data, or waited for an origin slot.
	progressedAt time.Time
	// silentSince is when the replica stopped fetching data that its source has. hungAt is when it was detached from
	// its source for that reason. Any activity clears both.
	silentSince, hungAt time.Time
}

// sample holds the counters at the start of a rateWindow.
type sample struct {
	at                    time.Time
	received, sourceBytes int64
}

// originHealth records the failure of a version's origin. It is zero while the origin works.
type originHealth struct {
	fault          weights.Fault
	since, retryAt time.Time
}

// checkHealth replaces the source of a download if it has failed or is slow.
func (p *Planner) checkHealth(now time.Time, r *replica, c weights.Copy) {
	if c.Received > r.received && c.Fault.Code == "" {
		if r.source == weights.Origin {
			r.version.origin = originHealth{}
		} else {
			r.blames = 0
		}
	}
	r.received = c.Received
	switch {
	case r.source == "" || r.verify != 0:
	case c.Fault.Code != "" && r.source == weights.Origin:
		p.handleOriginFailure(now, r, c.Fault)
	case c.Fault.Code != "":
		p.handlePeerFailure(now, r, c.Fault)
	case r.farAhead(r.parent()):
		p.setSource(r, "")
	case p.measureSlowness(now, r) && !p.settings.Proxied():
		p.replaceSlowSource(now, r)
	}
}

// recordActivity updates the replica's activity times from a report. It must be called before the report's counters are stored.
func (r *replica) recordActivity(now time.Time, c weights.Copy) {
	if c.Bytes > r.bytes || c.UnpackBytes > r.unpackBytes {
		r.progressedAt = now
	}
	if c.Bytes != r.bytes || c.Received > r.received || c.Fault.Code != "" || c.State == weights.Ready || c.UnpackTotal > 0 {
		r.silentSince = time.Time{}
		r.hungAt = time.Time{}
	}
}

// stalled returns the time since the last progress, or 0 if that is below stallTime.
func (r *replica) stalled(now time.Time) time.Duration {
	if idle := min(now.Sub(r.since), now.Sub(r.progressedAt)); r.state == weights.Downloading && idle >= stallTime && (!r.unpacking() || idle >= unpackStallTime) {
		return idle
	}
	return 0
}

// detachHung frees the origin slots and children of downloads that report neither data nor a fault, as with a hung
// disk. It does not fail these downloads, because a retry would restart a long scan of a file.
func (p *Planner) detachHung(now time.Time, v *version) {
	var hung []*replica
	for _, r := range v.downloading {
		peer := r.parent()
		switch supplied := r.source == weights.Origin || peer != nil && peer.bytes > r.bytes; {
		case !supplied:
			r.silentSince = time.Time{}
		case r.silentSince.IsZero():
			r.silentSince = now
		case now.Sub(r.silentSince) >= stallTime:
			hung = append(hung, r)
		}
	}
	slices.SortFunc(hung, func(a, b *replica) int { return cmp.Compare(a.host.ID, b.host.ID) })
	for _, r := range hung {
		r.silentSince = time.Time{}
		r.hungAt = now
		r.originFailedAt = now
		p.releaseChildren(r)
		p.setSource(r, "")
	}
}

// handleOriginFailure handles a failed read of the origin. It lets another node try, because the fault may be
// specific to this node.
func (p *Planner) handleOriginFailure(now time.Time, r *replica, f weights.Fault) {
	v := r.version
	if v.origin.since.IsZero() {
		v.origin.since = now
	}
	f.Message = "cannot read the blob store: " + f.Message
	v.origin.fault = f
	v.origin.retryAt = now.Add(originPause)
	switch {
	case now.Sub(v.origin.since) > originTimeout:
		v.origin = originHealth{}
		p.failAll(now, v, f)
	case !p.settings.Proxied():
		r.originFailedAt = now
		r.blames = 0
		p.releaseChildren(r)
		p.setSource(r, "")
	}
}

// handlePeerFailure detaches a replica from the peer that failed it, and bans that peer as a source for a while.
func (p *Planner) handlePeerFailure(now time.Time, r *replica, f weights.Fault) {
	peer := r.parent()
	p.setSource(r, "")
	r.blames++
	if r.blames >= maxBlames {
		p.releaseChildren(r)
	}
	if peer == nil {
		return
	}
	r.fault = weights.Fault{Code: f.Code, Message: fmt.Sprintf("replaced peer %s: %s", peer.host.Name, f.Message)}
	if f.Code == weights.SourceCorrupt {
		peer.bannedUntil = now.Add(corruptBan)
		p.RequestReverify(now, peer.host.ID, r.version.digest)
	} else if !now.Before(peer.bannedUntil) {
		peer.bannedUntil = now.Add(unavailableBan)
	}
}

// measureSlowness measures a download's rate, and reports whether it is slow. A download that only waits for its
// source to receive data is not slow.
func (p *Planner) measureSlowness(now time.Time, r *replica) bool {
	v := r.version
	before := r.sample
	if !before.at.IsZero() && now.Sub(before.at) < rateWindow {
		return false
	}
	r.sample = sample{at: now, received: r.received, sourceBytes: v.totalBytes}
	if peer := r.parent(); peer != nil {
		r.sample.sourceBytes = peer.bytes
	}
	if before.at.IsZero() {
		return false
	}
	rate := float64(r.received-before.received) / now.Sub(before.at).Seconds()
	r.rate = rate
	v.bestRate = max(v.bestRate, rate)
	expected := max(v.bestRate, p.Speed())
	if limit := p.settings.BytesPerSecond(true); limit > 0 {
		expected = min(expected, float64(limit)/float64(p.settings.Fanout))
	}
	return r.bytes < before.sourceBytes && rate < expected/slowFactor && float64(v.totalBytes-r.bytes) > rate*tolerableTime.Seconds()
}

// replaceSlowSource routes around both ends of a slow transfer, since either may be the cause.
func (p *Planner) replaceSlowSource(now time.Time, r *replica) {
	r.slowUntil = now.Add(slowPenalty)
	if r.slowSourceChanges >= maxBlames {
		return
	}
	if peer := r.parent(); peer != nil {
		peer.slowUntil = r.slowUntil
		r.fault = weights.Fault{Code: weights.SourceUnavailable, Message: fmt.Sprintf("replaced peer %s: the transfer was slow", peer.host.Name)}
		if r.slowSource == r.source { // the same slow peer was chosen again, so ban it to make the replica try the origin
			peer.bannedUntil = r.slowUntil
		}
	} else {
		if len(r.children()) == 0 || r.version.slowReaders >= maxBlames {
			return // no other node can take over, or the origin itself is slow
		}
		r.version.slowReaders++
		r.originFailedAt = now
	}
	r.slowSourceChanges++
	r.slowSource = r.source
	p.releaseChildren(r)
	p.setSource(r, "")
}
