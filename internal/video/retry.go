package video

import "maps"

// maxRefusals bounds the distinct refused requests that are remembered per tenant.
const maxRefusals = 1024

// refusals remembers when a tenant's requests without an idempotency key were refused, in Unix
// milliseconds. The retry of a refused request looks like that of an identical request whose
// response was lost, and must not get that request's video.
type refusals struct {
	bySum map[string]int64
	// overflow is the time of the last refusal that did not fit in bySum. It counts as a refusal of every request.
	overflow int64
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
		r.overflow = now
	}
	r.bySum[sum] = now
}

func (r *refusals) recent(sum string, now int64) bool {
	return now-max(r.bySum[sum], r.overflow) < retryWindow.Milliseconds()
}

// lastIdentical returns the latest video of the same request, if that may still be retried.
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
	return in.Retry || m.tenant(in.Record.Tenant).refusals.recent(in.Record.Sum, m.millis())
}
