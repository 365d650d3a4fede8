package video

import (
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// Cause is the reason why a video waits. Customers see it, so it is one of a few fixed texts. The scheduler's own
// reasons would reveal gangs, nodes and domains.
type Cause string

// The reasons why a video waits.
const (
	CauseModeration    Cause = "checking the request"
	CauseNotModerated  Cause = "waiting for moderation, which is unavailable"
	CauseActiveLimit   Cause = "waiting for your earlier videos: your account runs a limited number at once"
	CauseGPUs          Cause = "waiting for GPUs"
	CauseInterrupted   Cause = "interrupted; waiting for GPUs to continue"
	CauseQuota         Cause = "waiting for GPUs within your account's quota"
	CauseBudget        Cause = "your account's GPU budget is used up"
	CauseHeld          Cause = "on hold"
	CauseNoCapacity    Cause = "no available GPUs can run this model"
	CauseProvisioning  Cause = "waiting for additional GPUs to start"
	CauseMaintenance   Cause = "waiting for maintenance to end"
	CauseModelMissing  Cause = "the model is unavailable"
	CauseModelDownload Cause = "downloading the model"
	CauseLoading       Cause = "loading the model"
	CauseRecovering    Cause = "the service is recovering from a fault"

	CauseValidationQueue  Cause = "rendered; waiting for validation"
	CauseValidation       Cause = "validating the video"
	CauseOutputModeration Cause = "moderating the video"
)

// causes maps the scheduler's codes to causes. Codes that are not listed mean an ordinary wait for GPUs.
var causes = map[client.WaitCode]Cause{
	client.WaitQuota: CauseQuota, client.WaitBudget: CauseBudget, client.WaitHeld: CauseHeld, client.WaitConstraint: CauseNoCapacity,
	client.WaitProvisioning: CauseProvisioning, client.WaitMaintenance: CauseMaintenance, client.WaitBackoff: CauseInterrupted,
	client.WaitTemplateUnavailable: CauseModelMissing, client.WaitWeights: CauseModelDownload,
	client.WaitStarting: CauseRecovering, client.WaitBlobStore: CauseRecovering, client.WaitNodeSuspect: CauseRecovering,
}

// Wait is the forecast for an unfinished video. The zero value means that nothing is known.
type Wait struct {
	Cause Cause
	// Position is the 1-based queue position, or 0 once the video has GPUs.
	Position int
	// Start is when rendering should start or resume, after any model load, and is 0 during rendering. End is when
	// rendering should end. Both are in Unix milliseconds, or 0 if unknown.
	Start, End int64
	// Validation is the expected validation time after End. Once the video is rendered, End includes it instead.
	Validation time.Duration
	// GPUs is the size of the video's gang, or 0 if it has none.
	GPUs int
	// AtRisk is set if the video is not expected to finish before its deadline.
	AtRisk bool
}

// Ready is when the video should be published, in Unix milliseconds, or 0 if unknown.
func (w Wait) Ready() int64 {
	if w.End == 0 {
		return 0
	}
	return w.End + w.Validation.Milliseconds()
}

// At returns the wait as of now. A start or end that has passed, or is less than a second away, moves to one second from now.
func (w Wait) At(now time.Time) Wait {
	soon := now.Add(time.Second).UnixMilli()
	if w.Start != 0 && w.Start < soon {
		w.End = w.End + soon - w.Start
		w.Start = soon
	}
	if w.End != 0 {
		w.End = max(w.End, soon)
	}
	return w
}

// A forecast is uncertain by 1/driftDivisor of the time that it looks ahead, and by at least minDrift.
const (
	minDrift     = 2 * time.Second
	driftDivisor = 20
)

// uncertaintyMillis returns how far a forecast time, in Unix milliseconds, may move before the change is significant.
func uncertaintyMillis(at int64, now time.Time) int64 {
	return max(minDrift.Milliseconds(), (at-now.UnixMilli())/driftDivisor)
}

// Differs reports whether w differs enough from an earlier wait to notify the client.
func (w Wait) Differs(earlier Wait, now time.Time) bool {
	return w.Cause != earlier.Cause || w.Position != earlier.Position || w.AtRisk != earlier.AtRisk ||
		max(w.Start-earlier.Start, earlier.Start-w.Start) > uncertaintyMillis(w.Start, now)
}

// fastestRunTime returns the shortest run time among the GPU counts that the plan's gang may have.
func (p *Plan) fastestRunTime() time.Duration {
	shortest := time.Duration(p.RunMillis) * time.Millisecond
	for _, size := range p.Gang.Elastic {
		shortest = min(shortest, size.Run)
	}
	return shortest
}

// checkDeadline refuses a requested deadline that even an idle cluster would miss.
func (m *Model) checkDeadline(r *Request, p *Plan) error {
	minSeconds := int((p.fastestRunTime() + time.Second - 1) / time.Second)
	if m.DeclaresInputs() && r.DeadlineSeconds > 0 && r.DeadlineSeconds < minSeconds {
		return gang.RefuseField("deadline_seconds", "%d is shorter than the time to render this video; the minimum is %d", r.DeadlineSeconds, minSeconds)
	}
	return nil
}
