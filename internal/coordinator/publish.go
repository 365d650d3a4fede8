package coordinator

import (
	"errors"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// publisher writes the manifests of finished gangs, and retries with backoff.
type publisher struct {
	*env

	unpublished map[gang.ID]*entry // waiting for a retry
}

// publication is the publisher's state for one attempt.
type publication struct {
	done              bool
	missing           bool   // the latest failure was ErrResultMissing
	cause             string // of the latest failure
	retryAt, deadline time.Time
	pause             time.Duration // before the next retry
}

func (p *publisher) complete(g *entry) {
	g.publication.done, g.publication.cause = true, ""
	delete(p.unpublished, g.rec.ID)
}

func (p *publisher) abandon(g *entry) { delete(p.unpublished, g.rec.ID) }

// awaitsResult reports that the gang's files are missing, and that no call in flight can still publish them.
func (p *publisher) awaitsResult(g *entry) bool {
	return g.publication.missing && p.unpublished[g.rec.ID] != nil
}

func (p *publisher) retryLater(g *entry, err error) {
	s := &g.publication
	s.retryAt, s.pause = p.now.Add(s.pause), min(2*s.pause, publishMost)
	s.cause, s.missing = elide(err.Error(), maxCause), errors.Is(err, ErrResultMissing)
	p.act(Changed{g.rec.ID})
	p.unpublished[g.rec.ID] = g
	p.note("failed to publish gang result; will retry", "gang", g.rec.ID, "at", s.retryAt, "error", err)
}

func (g *entry) manifest() Publish {
	return Publish{Run: g.run(), Manifest: Manifest{
		Gang: g.rec.ID, Attempt: g.rec.Attempt, Fence: g.rec.Fence, Artifact: g.rec.Artifact, Thumbnail: g.rec.Thumbnail, Outputs: g.rec.Outputs,
	}}
}

// publish has a finished gang's manifest written, for the first time.
func (p *publisher) publish(g *entry) {
	g.publication = publication{pause: publishFirst, deadline: p.now.Add(max(publishWithin, p.cfg.BlobOutageTimeout))}
	p.act(g.manifest())
}

// publishAgain has manifests written that could not be.
func (p *publisher) publishAgain() {
	for _, id := range sortedIDs(p.unpublished) {
		g := p.unpublished[id]
		if p.now.Before(g.publication.retryAt) {
			continue
		}
		delete(p.unpublished, id)
		if g.rec.State == gang.Finishing && !g.publication.done {
			p.act(g.manifest())
		}
	}
}
