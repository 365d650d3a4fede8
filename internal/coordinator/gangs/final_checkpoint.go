package gangs

import (
	"slices"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// FinalCheckpoint returns the checkpoint that the gang left in its directories when it succeeded, or nil.
func (g *Gang) FinalCheckpoint() *gang.FinalCheckpoint { return g.rec.Final }

// addFinalPart records whether a member has stored a part of the final checkpoint.
func (t *Table) addFinalPart(g *Gang, member int, in msg.KeeperResult) {
	if in.FinalPart && !slices.Contains(g.rec.FinalMembers, member) {
		r := t.edit(g)
		r.FinalMembers = append(slices.Clone(r.FinalMembers), member) // copy first, because copies of the record share the slice
		r.HasCheckpointData = true
	}
}

// proposedFinal describes the final checkpoint to commit from the members' parts. It returns nil if there are no parts.
func (g *Gang) proposedFinal(now int64) *gang.FinalCheckpoint {
	if len(g.rec.FinalMembers) == 0 {
		return nil
	}
	f := &gang.FinalCheckpoint{Attempt: g.rec.Attempt, GPUs: g.rec.Size(), At: now}
	if retain, limited := g.spec.CheckpointRetention(); limited {
		f.Until = now + retain.Milliseconds()
	}
	return f
}
