package view

import (
	"fmt"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/terminal"
)

// checkpointDetails shows why a checkpoint failed, where it came from and how long it is retained.
func checkpointDetails(t *terminal.Terminal, g client.Gang) string {
	rows := [][2]string{{"Error", g.CheckpointError}, {"Warning", g.CheckpointWarning}}
	if latest := g.LatestCheckpoint(); latest != nil {
		if g.UploadingCheckpoint != nil {
			rows = append(rows, [2]string{"Last save", "on its nodes' disks, and still being uploaded"})
		}
		rows = append(rows, [2]string{"Inherited from", latest.FromGang})
		if command := ResumeCommand(t, g); command != "" {
			if g.RetainedUntil != 0 {
				rows = append(rows, [2]string{"Retained until", display.UnixMilli(g.RetainedUntil).UTC().Format("2006-01-02 15:04:05 UTC")})
			}
			rows = append(rows, [2]string{"Resume with", command})
		}
	}
	return display.KeyValues(rows)
}

// CheckpointWarning returns the reason why an unfinished gang may lose work, or "".
func CheckpointWarning(g client.Gang) string {
	switch {
	case g.State.Terminal():
		return ""
	case g.CheckpointError != "" && g.CheckpointWarning != "":
		return g.CheckpointError + "; " + g.CheckpointWarning
	}
	return g.CheckpointError + g.CheckpointWarning
}

// PreemptionWarning returns advice on protecting an unfinished gang that has lost much work to preemption, or "".
func PreemptionWarning(g client.Gang) string {
	if g.State.Terminal() {
		return ""
	}
	return g.PreemptionWarning
}

// ResumeCommand returns the command that continues the unfinished work of an ended gang, or "" if it has no checkpoint.
func ResumeCommand(t *terminal.Terminal, g client.Gang) string {
	if !g.State.Terminal() || g.State == client.Succeeded || !HasCheckpoint(g, t.Now()) {
		return ""
	}
	command := "gangd rerun -resume "
	if g.Spec != nil && g.Spec.Overrides != nil {
		for _, name := range g.Spec.Overrides.SecretNames {
			command += "-secret-env " + name + " "
		}
	}
	return command + g.ID
}

// HasCheckpoint reports whether a gang has a checkpoint, other than a final one, that has not expired.
func HasCheckpoint(g client.Gang, now time.Time) bool {
	return g.LatestCheckpoint() != nil && (g.RetainedUntil == 0 || display.UnixMilli(g.RetainedUntil).After(now))
}

// FinalCheckpointText explains how to get a gang's final checkpoint, or why that is impossible. It returns "" if there
// never was one.
func FinalCheckpointText(t *terminal.Terminal, g client.Gang) string {
	const layout = "2006-01-02 15:04 UTC"
	final := g.FinalCheckpoint
	if final == nil {
		return ""
	}
	if final.Shared {
		return fmt.Sprintf("is in %s/checkpoint, below the template's checkpoint_dir", g.ID)
	}
	until := time.UnixMilli(final.RetainedUntil).UTC().Format(layout)
	if !g.HasFinalCheckpoint(t.Now()) {
		return "expired at " + until
	}
	size := display.Bytes(final.Bytes)
	if final.RetainedUntil != 0 {
		size += ", until " + until
	}
	return fmt.Sprintf("is kept (%s): gangd download -checkpoint %s PATH", size, g.ID)
}
