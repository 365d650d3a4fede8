package leader

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/gang"
)

// minWarmEvery is the interval at which models are topped up to their min_warm.
const minWarmEvery = 10 * time.Second

// Warm opens lanes for gangs like spec until its model has the given number, and returns how
// many are ready. It does not wait, and keeps at most coordinator.MaxSpecs lanes pending,
// so call it repeatedly. Like any other lanes, they close after lane_idle.
func (l *Loop) Warm(ctx context.Context, spec gang.Spec, lanes int) (ready int, err error) {
	keeps, err := ask(ctx, l, coordinator.View.KeepsLanes)
	if err != nil {
		return 0, err
	}
	if !keeps || !spec.SharesLanes() {
		return 0, gang.Refuse(`opening lanes in advance requires a nonzero lane_idle, reuse = "any" and no overrides`)
	}
	warmup := spec.WarmupSpec()
	// Lanes are counted by version, and spec may predate the model's first push.
	release, err := l.pin(ctx, &warmup, "")
	if err != nil {
		return 0, err
	}
	release() // Submit pins the version again
	w, err := ask(ctx, l, func(v coordinator.View) coordinator.Warmth { return v.Warmth(warmup.Model) })
	missing := min(lanes-w.Ready, coordinator.MaxSpecs) - w.Pending
	switch {
	case err != nil || missing <= 0:
	case w.Failure != "":
		err = fmt.Errorf("open lanes of model %s: %s", warmup.Model, w.Failure)
	default:
		_, err = l.Submit(ctx, slices.Repeat([]gang.Spec{warmup}, missing))
	}
	return w.Ready, err
}

// CancelWarmups cancels a model's queued warm-up gangs. Those of min_warm are submitted again later.
func (l *Loop) CancelWarmups(ctx context.Context, model string) error {
	ids, err := ask(ctx, l, func(v coordinator.View) []gang.ID { return v.QueuedWarmups(model) })
	if err != nil {
		return err
	}
	for _, id := range ids {
		if _, err := l.Cancel(ctx, id); err != nil && !errors.Is(err, gang.ErrTerminal) {
			return err
		}
	}
	return nil
}

// keepMinWarm opens the lanes that models lack of their min_warm, until the term ends.
func (l *Loop) keepMinWarm(ctx context.Context) {
	models := make(map[string]coordinator.MinWarm) // outlasts the archiving of a model's gangs
	tick := time.NewTicker(minWarmEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		recent, err := ask(ctx, l, coordinator.View.MinWarm)
		if err != nil {
			continue // the term is starting or ending
		}
		maps.Copy(models, recent)
		refreshMinWarm(models, l.coreConfig().Rules.Models)
		for name, m := range models {
			if _, err := l.Warm(ctx, m.Spec, m.Lanes); err != nil && ctx.Err() == nil && !errors.Is(err, gang.ErrNotNow) {
				l.cfg.Log.Warn("failed to open lanes for min_warm; will retry", "model", name, "error", err)
			}
		}
	}
}
