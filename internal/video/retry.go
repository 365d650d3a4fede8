package video

import "maps"

// maxRefusals bounds the distinct refused requests that are remembered per tenant.
const maxRefusals = 1024

// refusals remembers when a tenant's requests without an idempotency key were refused, in Unix milliseconds.
//
// A retry of a refused request looks the same as a retry of an identical request that succeeded but lost its
// response. The retry of the refused request must not receive the other request's video.
type refusals struct {
	bySum map[string]int64
	// overflowAt is the time of the last refusal that did not fit in bySum. It counts as a refusal of every request.
	overflowAt int64
}

func (r *refusals) add(sum string, now int64) {
	if r.bySum == nil {
		r.bySum = make(map[string]int64)
	}
	if len(r.bySum) == maxRefusals {
		maps.DeleteFunc(r.bySum, func(_ string, at int64) bool { return now-at >= retryWindow.Milliseconds() })
	}
	if len(r.bySum) == maxRefusals {
		clear(r.bySum)
		r.overflowAt = now
	}
	r.bySum[sum] = now
}

// hasRecent reports whether a request with this digest may have been refused within retryWindow.
func (r *refusals) hasRecent(sum string, now int64) bool {
	return now-max(r.bySum[sum], r.overflowAt) < retryWindow.Milliseconds()
}

// lastIdentical returns the latest video whose request has this digest. It returns nil if that video is deleted or
// older than retryWindow.
func (m *StateMachine) lastIdentical(sum string) *entry {
	if v := m.bySum[sum]; v != nil && !v.rec.Deleted && m.millis()-v.rec.Accepted < retryWindow.Milliseconds() {
		return v
	}
	return nil
}

// findRetried returns the video that a retry without a key repeats, or nil.
func (m *StateMachine) findRetried(in *Create) *entry {
	v := m.lastIdentical(in.Record.Sum)
	if v == nil || v.rec.NoReplay {
		return nil
	}
	return v
}

// recordRefusal prevents the retry of a refused request from being treated as a replay, even after a failover.
func (m *StateMachine) recordRefusal(in *Create) {
	m.tenant(in.Record.Tenant).refusals.add(in.Record.Sum, m.millis())
	if v := m.findRetried(in); v != nil {
		v.rec.NoReplay = true
		m.markDirty(v)
	}
}

// othersMayRetry reports whether refused requests that are identical to this one may still be retried.
func (m *StateMachine) othersMayRetry(in Create) bool {
	// A retry that creates a video may follow a refusal by another agent or an earlier leader.
	return in.Retry || m.tenant(in.Record.Tenant).refusals.hasRecent(in.Record.Sum, m.millis())
}
