package command

import (
	"fmt"

	"github.com/gangd/gangd/gangd/client"
)

// checkpointDetails shows why a checkpoint failed, where it came from and how long it is retained.
func (t *terminal) checkpointDetails(g client.Gang) string {
	rows := [][2]string{{"Error", g.CheckpointError}}
	if latest := g.LatestCheckpoint(); latest != nil {
		rows = append(rows, [2]string{"Inherited from", latest.FromGang})
		if expiry := millis(g.RetainedUntil); expiry.After(t.now()) {
			rows = append(rows,
				[2]string{"Retained until", expiry.UTC().Format("2006-01-02 15:04:05 UTC")},
				[2]string{"Resume with", fmt.Sprintf("checkpoint { resume_from = %q }", g.ID)})
		}
	}
	return keyValues(rows)
}
