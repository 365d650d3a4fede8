package agent

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/coordinator/leader"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/internal/store/archive"
)

const (
	// indexInterval is how often an idle indexer removes expired journal entries.
	indexInterval = time.Minute
	indexRetry    = 10 * time.Second
)

// historyPort implements api.History.
type historyPort struct {
	*archive.Archive
	loop *leader.Loop
}

// Replay implements api.History.
func (p historyPort) Replay(ctx context.Context, specs []gang.Spec) ([]ganginfo.Status, error) {
	return p.loop.Replay(ctx, specs)
}

// addIndexers makes the loop maintain the archive's index during each term.
func (a *agent) addIndexers(loop *leader.LoopConfig, log hclog.Logger) {
	runOtherServices := loop.WhileLeading
	loop.WhileLeading = func(ctx context.Context, term leader.Term) {
		var running sync.WaitGroup
		defer running.Wait()
		running.Go(func() {
			runIndexer(ctx, (&archive.Archive{Store: a.blobs}).Indexer(), log.With("of", "gangs"))
		})
		if a.videos != nil {
			running.Go(func() {
				runIndexer(ctx, (&archive.Videos{Store: a.blobs}).Indexer(), log.With("of", "videos"))
			})
		}
		if runOtherServices != nil {
			runOtherServices(ctx, term)
		}
	}
}

func runIndexer(ctx context.Context, indexer *archive.Indexer, log hclog.Logger) {
	var loggedAt time.Time
	for pause := time.Duration(0); retry.Sleep(ctx, pause) == nil; {
		previousBacklog := indexer.Backlog()
		switch err := indexer.Step(ctx); {
		case ctx.Err() != nil:
			return
		case err != nil:
			log.Warn("failed to index the archive; will retry", "error", err)
			pause = indexRetry
		case indexer.Backlog() > 0:
			pause = 0
			if time.Since(loggedAt) > indexInterval {
				log.Info("indexing the archive", "hours_left", indexer.Backlog())
				loggedAt = time.Now()
			}
		default:
			pause = indexInterval
			if previousBacklog > 0 {
				log.Info("indexed the archive")
			}
		}
	}
}
