package coordinator

import (
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/gang"
)

// RedactRequest removes the parameters, inputs, messages, result and checkpoints of a gang that has ended.
// Once it is answered without an error, this leader no longer writes them to the archive.
type RedactRequest struct {
	ID    gang.ID
	Reply int
}

func (RedactRequest) input() {}

func (c *Core) redact(id gang.ID) error {
	g := c.gangs.get(id)
	switch {
	case g == nil:
		return nil
	case !c.deciding() || !g.rec.State.Terminal() || c.retention.archiving(g):
		return fmt.Errorf("redact gang %s: it is still live, or being reconciled or archived: %w", id, gang.ErrNotNow)
	}
	c.gangs.byKey.remove(g)
	g.spec = g.spec.WithoutParams()
	g.rec.RedactMessages()
	g.rec.Artifact, g.rec.Thumbnail, g.rec.Outputs = nil, nil, nil // the files are deleted with the video
	if g.storage == storageWritten {
		g.storage = storageRedacted
	}
	c.touch(g)
	if g.rec.RetainedUntil != 0 && !c.checkpoints.inheritedFrom()[id] {
		c.checkpoints.endRetention(g)
	}
	return nil
}

// archiving reports whether a write of g to the archive is in flight.
func (r *retention) archiving(g *entry) bool {
	_, postponed := r.unarchived[g.rec.ID]
	return !postponed && slices.Contains(r.ended[:r.leaving], g)
}
