package simulation

import (
	"context"
	"fmt"
	"io"
	"runtime"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/sim/report"
	"github.com/gangd/gangd/internal/sim/whatif"
)

// compareVariants replays the history on the current cluster and on each variant, one on each core.
func compareVariants(ctx context.Context, t *terminal.Terminal, h *whatif.History, current *config.Scenario, variants []variant) (*comparison, error) {
	result := &comparison{From: h.Start.UTC(), Until: h.Now.UTC(), Gangs: len(h.Gangs), Measured: h.Measured()}
	for _, tier := range h.Rules.Tiers {
		result.tiers = append(result.tiers, tier.Name)
	}
	progress := &lockedWriter{w: t.Err}
	replays, ctx := errgroup.WithContext(ctx)
	replays.SetLimit(runtime.GOMAXPROCS(0))
	start := func(v variant, into *whatif.Figures) {
		replays.Go(func() (err error) {
			*into, err = replayHistory(ctx, h, v, t.Now, progress)
			return err
		})
	}
	start(variant{title: "Replayed", scenario: current}, &result.Replayed)
	result.Changed = make([]whatif.Figures, len(variants))
	for i, v := range variants {
		result.titles = append(result.titles, v.title)
		start(v, &result.Changed[i])
	}
	return result, replays.Wait()
}

func replayHistory(ctx context.Context, h *whatif.History, v variant, now func() time.Time, progress io.Writer) (whatif.Figures, error) {
	s := simulator{Options: &Options{until: h.Length()}, scenario: v.scenario, newEstimator: h.NewEstimator, now: now, progress: progress}
	lives, summary, err := s.simulate(ctx, report.Policy{}, v.title, nil)
	if err != nil {
		return whatif.Figures{}, fmt.Errorf("replay the history: %w", err)
	}
	figures := h.Replayed(v.scenario, lives, summary)
	figures.Change = v.description
	return figures, nil
}

// lockedWriter lets concurrent replays share a writer.
type lockedWriter struct {
	mu sync.Mutex
	w  io.Writer
}

func (l *lockedWriter) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.w.Write(p)
}
