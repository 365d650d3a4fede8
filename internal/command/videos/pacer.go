package videos

import (
	"time"

	"github.com/gangd/gangd/gangd/client"
)

// maxRound is the most requests that are sent at once. It equals the API's limit on one token's requests with large
// images.
const maxRound = 8

// pacer decides when a batch sends its next round of requests, and how many. Rounds start with one request, and
// double while all are accepted. The pacer has no clock, and does no I/O.
type pacer struct {
	// size is the number of requests in the next round.
	size int
	// notBefore is when the rate limit, or a Retry-After, allows the next request.
	notBefore time.Time
	// liveLimit is how many of the batch's videos were unfinished when the tenant reached its limit on those. The
	// batch only replaces finished videos until liveLimitUntil, and then tries whether there is room for more.
	liveLimit      int
	liveLimitUntil time.Time
	// deadlineLimit, unless it is 0, is how many videos were unfinished when the queue became long for their deadline.
	deadlineLimit int
}

// reply is the agent's response to one request of a round.
type reply struct {
	// video is set if the request was accepted, and retry if it was refused with a Retry-After.
	video *client.Video
	limit client.RateLimit
	retry *client.Error
}

// next returns how many requests to send now. If that is 0, ask again when a video has finished, or at retryAt unless
// that is zero.
func (p *pacer) next(now time.Time, unfinished int) (n int, retryAt time.Time) {
	if now.Before(p.notBefore) {
		return 0, p.notBefore
	}
	n = max(p.size, 1)
	if p.deadlineLimit > 0 {
		n = min(n, p.deadlineLimit-unfinished)
	}
	if now.Before(p.liveLimitUntil) {
		n = min(n, p.liveLimit-unfinished)
		retryAt = p.liveLimitUntil
	}
	return max(n, 0), retryAt
}

// observe takes the replies to a round. unfinished is the number of unfinished videos before the round.
func (p *pacer) observe(now time.Time, unfinished int, replies []reply) {
	for _, r := range replies {
		if r.video != nil {
			unfinished++
		}
	}
	p.size = min(2*len(replies), maxRound)
	p.deadlineLimit = 0
	for _, r := range replies {
		switch {
		case r.retry != nil && hasTooManyUnfinished(r.retry):
			p.size = 1
			p.liveLimit = unfinished
			p.liveLimitUntil = now.Add(r.retry.RetryAfter)
		case r.retry != nil:
			p.pauseUntil(now.Add(r.retry.RetryAfter))
		case r.limit.PerMinute > 0 && r.limit.Remaining == 0:
			p.pauseUntil(now.Add(time.Minute / time.Duration(r.limit.PerMinute)))
		case r.limit.PerMinute > 0:
			p.size = min(p.size, r.limit.Remaining)
		}
		if r.video != nil && waitsLongForDeadline(r.video) {
			p.deadlineLimit = unfinished
		}
	}
}

// pauseUntil allows no request before a time, and a single one then.
func (p *pacer) pauseUntil(at time.Time) {
	p.size = 1
	if at.After(p.notBefore) {
		p.notBefore = at
	}
}

// hasTooManyUnfinished reports whether a refusal is due to the tenant's limit on unfinished videos.
func hasTooManyUnfinished(refusal *client.Error) bool {
	return refusal.Param != nil && *refusal.Param == client.ParamLive
}

// waitsLongForDeadline reports whether a new video is behind others, and is expected to wait for over half of the
// time that its deadline leaves it. A deadline counts from acceptance, so further videos are safer unsubmitted.
func waitsLongForDeadline(v *client.Video) bool {
	if v.DeadlineAt == 0 || v.ExpectedStart == 0 || v.QueuePosition <= 1 {
		return false
	}
	wait := v.ExpectedStart - v.CreatedAt
	spare := v.DeadlineAt - v.ExpectedReady
	return wait > spare
}
