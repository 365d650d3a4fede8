package checkpoint

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

// finalIndex has an empty object GANG.UNTIL for each final checkpoint that is kept. The gang's record
// cannot serve instead, because it may be archived or expire first.
const finalIndex = "final-checkpoints/"

func finalIndexKey(id gang.ID, until int64) string {
	return fmt.Sprintf("%s%s.%d", finalIndex, id, until)
}

// KeepFinal adds a final checkpoint to the index. until is its gang.FinalCheckpoint.Until.
func KeepFinal(ctx context.Context, in *blob.Store, id gang.ID, until int64) error {
	return in.Mark(ctx, finalIndexKey(id, until))
}

// DropFinal undoes KeepFinal, and deletes the checkpoint.
func DropFinal(ctx context.Context, in *blob.Store, id gang.ID, until int64) error {
	if err := Drop(ctx, in, id); err != nil {
		return err
	}
	return in.Remove(ctx, finalIndexKey(id, until))
}

// KeptFinals returns the gangs in the index, each with its until.
func KeptFinals(ctx context.Context, in *blob.Store) (map[gang.ID]int64, error) {
	kept := make(map[gang.ID]int64)
	err := in.Walk(ctx, finalIndex, func(o blob.Object) error {
		name, millis, _ := strings.Cut(strings.TrimPrefix(o.Key, finalIndex), ".")
		id, errID := gang.ParseID(name)
		until, errUntil := strconv.ParseInt(millis, 10, 64)
		if errID == nil && errUntil == nil {
			kept[id] = until
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list final checkpoints: %w", err)
	}
	return kept, nil
}

// ExpireFinals deletes the final checkpoints whose retain has passed, except those in use.
func ExpireFinals(ctx context.Context, in *blob.Store, now time.Time, inUse func(gang.ID) bool) error {
	kept, err := KeptFinals(ctx, in)
	for id, until := range kept {
		if until != 0 && until <= gang.Millis(now) && !inUse(id) && ctx.Err() == nil {
			err = errors.Join(err, DropFinal(ctx, in, id, until))
		}
	}
	return err
}
