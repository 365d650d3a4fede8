package command

import (
	"fmt"
	"time"

	"github.com/gangd/gangd/gangd/client"
)

// checkpointDetails shows why a checkpoint failed, where it came from and how long it is retained.
func (t *terminal) checkpointDetails(g client.Gang) string {
	rows := [][2]string{{"Error", g.CheckpointError}, {"Warning", g.CheckpointWarning}}
	if latest := g.LatestCheckpoint(); latest != nil {
		if g.UploadingCheckpoint != nil {
			rows = append(rows, [2]string{"Last save", "on its nodes' disks, and still being uploaded"})
		}
		rows = append(rows, [2]string{"Inherited from", latest.FromGang})
		if block := t.resumeBlock(g); block != "" {
			if g.RetainedUntil != 0 {
				rows = append(rows, [2]string{"Retained until", millis(g.RetainedUntil).UTC().Format("2006-01-02 15:04:05 UTC")})
			}
			rows = append(rows, [2]string{"Resume with", block})
		}
	}
	return keyValues(rows)
}

// checkpointWarning says why a gang that has not ended may lose work, or returns "".
func checkpointWarning(g client.Gang) string {
	switch {
	case g.State.Terminal():
		return ""
	case g.CheckpointError != "" && g.CheckpointWarning != "":
		return g.CheckpointError + "; " + g.CheckpointWarning
	}
	return g.CheckpointError + g.CheckpointWarning
}

// preemptionWarning says how to protect a gang that has lost much work and has not ended, or returns "".
func preemptionWarning(g client.Gang) string {
	if g.State.Terminal() {
		return ""
	}
	return g.PreemptionWarning
}

// resumeBlock returns the HCL that continues the unfinished work of an ended gang, or "" if it has no checkpoint.
func (t *terminal) resumeBlock(g client.Gang) string {
	if !g.State.Terminal() || g.State == client.Succeeded || !hasCheckpoint(g, t.now()) {
		return ""
	}
	return fmt.Sprintf("checkpoint { resume_from = %q }", g.ID)
}

// hasCheckpoint reports whether a gang has a checkpoint, other than a final one, whose retain has not passed.
func hasCheckpoint(g client.Gang, now time.Time) bool {
	return g.LatestCheckpoint() != nil && (g.RetainedUntil == 0 || millis(g.RetainedUntil).After(now))
}
