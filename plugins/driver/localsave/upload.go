package localsave

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

// Upload stores the member's part of a local save. The error wraps checkpoint.ErrOverwritten if a retry cannot help.
func (s *Set) Upload(ctx context.Context, to *blob.Store, member int) error {
	type place struct {
		rank int
		path string
	}
	positions := make(map[place]int)
	for i, f := range s.Files {
		positions[place{f.Rank, f.Path}] = i
	}
	open := func(rank int, path string) (*os.File, error) {
		return s.linkedFileAt(positions[place{rank, path}]).open()
	}
	trees, err := s.Save.Plan.PutLocal(ctx, to, s.Save.Point, open)
	if err != nil {
		return err
	}

	// The gang may resume from the committed checkpoint as soon as the part is stored.
	for rank, tree := range trees {
		for _, f := range tree.Files {
			i, isRegular := positions[place{rank, f.Path}]
			if isRegular && !slices.Contains(s.Files[i].IDs, f.SHA256) {
				s.Files[i].IDs = append(s.Files[i].IDs, f.SHA256)
			}
		}
	}
	_ = s.writeIndex() // otherwise a restore downloads the files
	return s.Save.Plan.PutPart(ctx, to, s.Save.Point, member, trees)
}

// open opens a file, provided that it is the indexed version.
func (f linkedFile) open() (*os.File, error) {
	open, err := os.Open(f.path)
	if err != nil {
		return nil, err
	}
	if !f.isVersionOf(open) {
		open.Close()
		return nil, fmt.Errorf("%s %w", f.Path, checkpoint.ErrOverwritten)
	}
	return open, nil
}

// IsResumable reports whether every member can restore the save on its own node before the upload has ended. That is
// the case if no member needs a new file of another member. The error wraps blob.ErrNotFound until all members have
// stored their plans.
func (s *Save) IsResumable(ctx context.Context, from *blob.Store) (bool, error) {
	trees, err := checkpoint.PlannedTrees(ctx, from, s.Point, s.Members())
	if errors.Is(err, checkpoint.ErrUnusable) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	m := s.Member
	for m.First = 0; m.First < m.World; m.First += m.Ranks {
		plan, err := m.Plan(trees, time.Time{})
		isElsewhere := func(f checkpoint.File) bool { return IsOnlyLocal(f) && m.DirOf(f.Rank) < 0 }
		if err != nil || slices.ContainsFunc(plan.Downloads, isElsewhere) {
			return false, nil
		}
	}
	return true, nil
}
