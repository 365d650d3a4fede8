package gangs

import (
	"errors"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
)

const (
	// The backoff after a failed publication doubles from minPublishBackoff to maxPublishBackoff. Retries continue
	// for at least publishTimeout.
	minPublishBackoff, maxPublishBackoff, publishTimeout = time.Second, time.Minute, 24 * time.Hour
	// This shorter backoff applies to files that are missing from the blob store, and that no node reports. It starts
	// short because the node's report is usually already in flight.
	minUnreportedBackoff, maxUnreportedBackoff = 20 * time.Millisecond, 5 * time.Second
	// MinUploadSilence is the minimum time after which missing, unreported files count as lost. It is longer than a
	// restart of a Nomad client.
	MinUploadSilence = time.Minute
)

// Publisher completes finishing gangs. It waits until the nodes have uploaded a gang's files, and then requests the
// write of its manifest, with backoff after a failure.
type Publisher struct {
	step        *step.Step
	gangs       *Table
	uploads     uploadIndex
	unpublished map[gang.ID]*Gang // the gangs that wait for a retry
}

// NewPublisher returns a publisher with no pending retries.
func NewPublisher(s *step.Step, table *Table) *Publisher {
	uploads := uploadIndex{byHost: make(map[string][]gang.ID), byGang: make(map[gang.ID]map[string]nodeUploads)}
	return &Publisher{step: s, gangs: table, uploads: uploads, unpublished: make(map[gang.ID]*Gang)}
}

// Publication is the publisher's state for one attempt.
type Publication struct {
	Done bool
	// Missing is true if the gang's files are not in the blob store, and may never arrive.
	Missing bool
	Cause   string // the reason for the latest failure or wait

	retryAt, began time.Time
	backoff        time.Duration // the backoff before the latest retry
	// reportedAt is when a node last reported an upload of the gang. It is initially the same as began.
	reportedAt time.Time
}

// Publish begins the publication of a finished gang.
func (p *Publisher) Publish(g *Gang) {
	g.publication = Publication{began: p.step.Now(), reportedAt: p.step.Now()}
	p.tryPublish(g)
}

// tryPublish requests the write of the manifest, unless the gang must wait for a node.
func (p *Publisher) tryPublish(g *Gang) {
	delete(p.unpublished, g.rec.ID)
	if g.rec.State != gang.Finishing || g.publication.Done {
		return
	}
	publication := &g.publication
	u, uploading := p.uploads.awaited(g.Run(), p.step.Now())
	switch {
	case len(g.rec.Exited) > 0 && !p.step.Deciding(): // the nodes have yet to report
		publication.retryAt = p.step.Now()
	case uploading && p.sinceEnd(g) < gang.UploadRetryPeriod:
		publication.retryAt = p.step.Now().Add(minPublishBackoff)
		publication.reportedAt = u.reportedAt
		publication.Missing = u.Problem != ""
		g.storeOutage = g.storeOutage || publication.Missing
		p.setCause(g, u.describe(p.sinceEnd(g)))
	default:
		p.step.AddAction(g.manifest(p.step.Now()))
		return
	}
	p.unpublished[g.rec.ID] = g
}

func (p *Publisher) setCause(g *Gang, cause string) {
	cause = step.Elide(cause, step.MaxCause)
	if cause != g.publication.Cause {
		g.publication.Cause = cause
		p.step.Notify(g.rec.ID)
	}
}

// sinceEnd returns the time since the gang's programs ended. It uses the stored end time, so a failover does not reset it.
func (p *Publisher) sinceEnd(g *Gang) time.Duration {
	if a := g.rec.EndedAttempt(); a != nil {
		return p.step.Now().Sub(time.UnixMilli(a.Ended))
	}
	return p.step.Now().Sub(g.publication.began)
}

// SetUploads applies a node's list of pending uploads, and retries the gangs that were waiting for that node.
// firstGPU identifies the host.
func (p *Publisher) SetUploads(firstGPU, nodeName string, uploads []msg.PendingUpload) {
	for _, id := range p.uploads.replace(firstGPU, nodeName, uploads, p.step.Now()) {
		if g := p.unpublished[id]; g != nil {
			g.publication.reportedAt = p.step.Now()
			p.tryPublish(g)
		}
	}
}

// Uploading reports whether a node has an upload of a gang's files that has not failed.
func (p *Publisher) Uploading(id gang.ID) bool {
	_, uploading := p.uploads.awaited(msg.Run{Gang: id}, p.step.Now())
	return uploading
}

func (g *Gang) manifest(now time.Time) msg.Publish {
	r := &g.rec
	// Outputs lacks the files of earlier attempts, and of workers that were stopped after member 0 had succeeded.
	hasUnlistedOutput := len(r.Exited) > 0 && (r.Attempt > 1 || len(r.Partial) > 0)
	return msg.Publish{Run: g.Run(), Manifest: msg.Manifest{
		Gang: r.ID, Attempt: r.Attempt, Fence: r.Fence, Artifact: r.Artifact, Thumbnail: r.Thumbnail, Outputs: r.Outputs,
		MoreOutput: r.MoreOutput || hasUnlistedOutput, Uploading: r.Uploading,
		Final: g.proposedFinal(gang.Millis(now)), FinalMembers: r.FinalMembers,
	}}
}

// Complete records the published manifest, which may belong to an earlier run.
func (p *Publisher) Complete(g *Gang, m msg.Manifest) {
	if m.Fence != g.rec.Fence || m.Attempt != g.rec.Attempt {
		p.step.Log("keeping the result that was published before Consul was restored from a snapshot", "gang", g.rec.ID, "attempt", m.Attempt, "term", m.Fence)
	}
	r := p.gangs.edit(g)
	r.Artifact = m.Artifact
	r.Thumbnail = m.Thumbnail
	r.Outputs = m.Outputs
	r.MoreOutput = m.MoreOutput
	r.Final = m.Final
	g.publication.Done = true
	g.publication.Cause = ""
	delete(p.unpublished, g.rec.ID)
}

// Overdue reports whether to give up on a failed publication. A failover restarts the timeout if the blob store is
// unavailable, because the store may hold the result. It does not restart the timeout if the result is known to be
// missing from the store.
func (p *Publisher) Overdue(g *Gang, err error, outageTimeout time.Duration) bool {
	limit := max(publishTimeout, outageTimeout)
	switch {
	case errors.Is(err, msg.ErrNotUploaded):
		return p.sinceEnd(g) >= gang.UploadRetryPeriod
	case errors.Is(err, msg.ErrResultMissing):
		return p.sinceEnd(g) >= limit
	case len(g.rec.Uploading) > 0:
		limit = max(limit, gang.UploadRetryPeriod)
	}
	return p.step.Now().Sub(g.publication.began) >= limit
}

// UploadLost reports whether files that are missing from the store are lost, because no node has reported them for lostAfter.
func (p *Publisher) UploadLost(g *Gang, lostAfter time.Duration) bool {
	_, reported := p.uploads.awaited(g.Run(), p.step.Now()) // a node may have returned during the lookup
	return !reported && p.step.Now().Sub(g.publication.reportedAt) >= max(lostAfter, MinUploadSilence)
}

// Abandon cancels a pending retry.
func (p *Publisher) Abandon(g *Gang) { delete(p.unpublished, g.rec.ID) }

// AwaitsResult reports whether the gang's files are missing, and the gang is waiting for a retry. No call is then in
// flight that could still publish them.
func (p *Publisher) AwaitsResult(g *Gang) bool {
	return g.publication.Missing && p.unpublished[g.rec.ID] != nil
}

// RetryLater schedules a retry after a failed publication.
func (p *Publisher) RetryLater(g *Gang, err error) {
	publication := &g.publication
	p.unpublished[g.rec.ID] = g
	if errors.Is(err, msg.ErrNotUploaded) {
		publication.backoff = min(max(2*publication.backoff, minUnreportedBackoff), maxUnreportedBackoff)
		publication.retryAt = p.step.Now().Add(publication.backoff)
		publication.Missing = p.step.Now().Sub(publication.reportedAt) >= maxUnreportedBackoff
		if publication.Missing {
			p.setCause(g, err.Error()+", and its node does not report them")
		}
		return
	}
	publication.backoff = min(max(2*publication.backoff, minPublishBackoff), maxPublishBackoff)
	publication.retryAt = p.step.Now().Add(publication.backoff)
	publication.Missing = errors.Is(err, msg.ErrResultMissing)
	p.setCause(g, err.Error())
	p.step.Log("failed to publish gang result; will retry", "gang", g.rec.ID, "at", publication.retryAt, "error", err)
}

// RetryDue retries the publications whose backoff has expired.
func (p *Publisher) RetryDue() {
	for _, id := range step.SortedKeys(p.unpublished) {
		if g := p.unpublished[id]; !p.step.Now().Before(g.publication.retryAt) {
			p.tryPublish(g)
		}
	}
}
