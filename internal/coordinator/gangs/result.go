package gangs

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
)

// The backoff after a failed publication doubles from publishFirst to publishMost, for at least publishWithin.
const publishFirst, publishMost, publishWithin = time.Second, time.Minute, 24 * time.Hour

// AddResult stores a member's result at once, because its lane may be gone before the gang finishes.
func (t *Table) AddResult(g *Gang, member int, in msg.KeeperResult) {
	t.addFinalPart(g, member, in)
	switch {
	case in.Artifact == nil:
	case in.Artifact.ContentType == gang.DirectoryType && (g.rec.Artifact == nil || g.rec.Outputs != nil):
		r := t.edit(g)
		r.Thumbnail = cmp.Or(in.Thumbnail, r.Thumbnail)
		r.AddOutput(gang.Output{Member: member, SHA256: in.Artifact.SHA256, Bytes: in.Artifact.Bytes, Warning: step.Clip(in.Warning)})
	case g.rec.Artifact != nil && g.rec.Artifact.SHA256 != in.Artifact.SHA256:
		t.step.Note("multiple members produced an artifact; keeping the first", "gang", g.rec.ID, "lane", in.Lane)
	default:
		r := t.edit(g)
		r.Artifact, r.Thumbnail = in.Artifact, in.Thumbnail
	}
}

// maxOutputWarning bounds the warnings of a record, in bytes. The newest come first.
const maxOutputWarning = 1 << 10

// WarnOfOutput adds a warning that outlasts the attempt and the gang, once.
func (t *Table) WarnOfOutput(g *Gang, warning string) {
	if warning = step.Clip(warning); !strings.Contains(g.rec.OutputWarning, warning) {
		t.edit(g).OutputWarning = step.Elide(strings.TrimSuffix(warning+"; "+g.rec.OutputWarning, "; "), maxOutputWarning)
		t.step.Notify(g.rec.ID)
	}
}

// AddNotice records that the runner did not use a part of the request. Each attempt repeats its notices, and they are kept once.
func (t *Table) AddNotice(g *Gang, code gang.NoticeCode, message string) {
	notice := gang.Notice{Code: code, Message: step.Elide(message, gang.MaxNoticeBytes)}
	if len(g.rec.Notices) >= gang.MaxNotices || slices.Contains(g.rec.Notices, notice) {
		return
	}
	t.edit(g).Notices = append(slices.Clip(g.rec.Notices), notice)
	t.step.Notify(g.rec.ID)
}

// Publisher writes the manifests of finished gangs, and retries with backoff.
type Publisher struct {
	step        *step.Step
	gangs       *Table
	unpublished map[gang.ID]*Gang // waiting for a retry
}

// NewPublisher returns a publisher with no pending retries.
func NewPublisher(s *step.Step, table *Table) *Publisher {
	return &Publisher{step: s, gangs: table, unpublished: make(map[gang.ID]*Gang)}
}

// Publication is the publisher's state for one attempt.
type Publication struct {
	Done           bool
	Missing        bool   // the latest failure was ErrResultMissing
	Cause          string // of the latest failure
	retryAt, began time.Time
	pause          time.Duration // before the next retry
}

// Publish makes the first attempt to write a finished gang's manifest.
func (p *Publisher) Publish(g *Gang) {
	g.publication = Publication{pause: publishFirst, began: p.step.Now()}
	p.step.Act(g.manifest(p.step.Now()))
}

func (g *Gang) manifest(now time.Time) msg.Publish {
	return msg.Publish{Run: g.Run(), Manifest: msg.Manifest{
		Gang: g.rec.ID, Attempt: g.rec.Attempt, Fence: g.rec.Fence, Artifact: g.rec.Artifact, Thumbnail: g.rec.Thumbnail, Outputs: g.rec.Outputs,
		Final: g.proposedFinal(gang.Millis(now)), FinalMembers: g.rec.FinalMembers,
	}}
}

// Complete records the published manifest, which may be that of an earlier run.
func (p *Publisher) Complete(g *Gang, m msg.Manifest) {
	if m.Fence != g.rec.Fence || m.Attempt != g.rec.Attempt {
		p.step.Note("keeping the result that was published before Consul was restored from a snapshot", "gang", g.rec.ID, "attempt", m.Attempt, "term", m.Fence)
		r := p.gangs.edit(g)
		r.Artifact, r.Thumbnail, r.Outputs = m.Artifact, m.Thumbnail, m.Outputs
	}
	if m.Final != nil || g.rec.FinalMembers != nil {
		r := p.gangs.edit(g)
		r.Final = m.Final
		r.FinalMembers = nil
	}
	g.publication.Done, g.publication.Cause = true, ""
	delete(p.unpublished, g.rec.ID)
}

// Overdue reports whether a failed publication should be given up. A failover restarts the wait for an
// unavailable store, which may hold the result, but not that for a result that the store lacks.
func (p *Publisher) Overdue(g *Gang, err error, outageTimeout time.Duration) bool {
	since := g.publication.began
	if a := g.rec.EndedAttempt(); a != nil && errors.Is(err, msg.ErrResultMissing) {
		since = time.UnixMilli(a.Ended)
	}
	return p.step.Now().Sub(since) >= max(publishWithin, outageTimeout)
}

// Abandon cancels a pending retry.
func (p *Publisher) Abandon(g *Gang) { delete(p.unpublished, g.rec.ID) }

// AwaitsResult reports that the gang's files are missing, and that no call in flight can still publish them.
func (p *Publisher) AwaitsResult(g *Gang) bool {
	return g.publication.Missing && p.unpublished[g.rec.ID] != nil
}

func (p *Publisher) RetryLater(g *Gang, err error) {
	s := &g.publication
	s.retryAt, s.pause = p.step.Now().Add(s.pause), min(2*s.pause, publishMost)
	s.Cause, s.Missing = step.Elide(err.Error(), step.MaxCause), errors.Is(err, msg.ErrResultMissing)
	p.step.Notify(g.rec.ID)
	p.unpublished[g.rec.ID] = g
	p.step.Note("failed to publish gang result; will retry", "gang", g.rec.ID, "at", s.retryAt, "error", err)
}

// RetryDue retries the failed publications that are due.
func (p *Publisher) RetryDue() {
	for _, id := range step.SortedKeys(p.unpublished) {
		g := p.unpublished[id]
		if p.step.Now().Before(g.publication.retryAt) {
			continue
		}
		delete(p.unpublished, id)
		if g.rec.State == gang.Finishing && !g.publication.Done {
			p.step.Act(g.manifest(p.step.Now()))
		}
	}
}
