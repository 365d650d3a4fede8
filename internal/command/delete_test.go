package command

import (
	"context"
	"slices"
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// Delete changes nothing, so that each command of a session sees all gangs.
func (sched *archiveScheduler) Delete(ctx context.Context, id gang.ID, _ string) error {
	if slices.ContainsFunc(sched.gangs, func(g ganginfo.Status) bool { return g.ID == id }) {
		return gang.ErrInUse
	}
	_, err := sched.archived.Gang(ctx, id)
	return err
}

func (*archiveScheduler) StoredBytes(context.Context) (map[string]int64, error) { return nil, nil }

func TestDelete(t *testing.T) {
	_, s := startAgentWithArchive(t)
	compareSession(t, "delete", s,
		"delete train-00000001", "delete sweep", "delete sweep-00000003 -dry-run", "delete sweep-1", "delete train", "delete eval",
		"delete gone-00000009 train-00000002 -json", "delete gone-00000009", "delete nothing", "delete train-big", "delete train-b",
		"delete -name train", "delete -state cancelled", "delete -all -dry-run", "delete -tenant nobody", "delete")
}
