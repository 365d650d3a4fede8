// Package registry runs the model registry on the leader. Files and manifests are in the blob
// store. Names and rollouts are in Consul, where a deposed leader cannot change them.
package registry

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/internal/store/blob"
)

// loadWait is how long a request waits for a new leader to read the records.
const loadWait = 2 * time.Second

// Term commits to Consul while this agent leads. An empty commit confirms the leadership.
type Term interface {
	Commit(ctx context.Context, batches []gang.Batch) (committed int, err error)
}

// Cluster is the registry's interface to the coordinator, which distributes and uses the versions.
type Cluster interface {
	// Prefetch starts downloads of a version. It is idempotent.
	Prefetch(ctx context.Context, p weights.Prefetch) error
	Usage(ctx context.Context, digest string) (catalog.Usage, error)
	// Declare replaces the list of models, and the warm lanes that rollouts need.
	Declare(ctx context.Context, d catalog.Declaration) error
	// Warmth counts the warm lanes of a declared rollout. model has the form NAME@VERSION.
	Warmth(ctx context.Context, model string) (catalog.Warmth, error)
	// WhyBroken returns why a rollout's candidate is broken, or "" if its videos do not show that.
	WhyBroken(ctx context.Context, name string, started int64) (string, error)
	// CheckTemplate refuses a template that is missing or invalid.
	CheckTemplate(ctx context.Context, name string) error
	// TypicalGang returns the known settings of the gangs that use a model.
	TypicalGang(name string) gang.Spec
}

// Config holds a registry's dependencies.
type Config struct {
	// Load returns the Consul records below a prefix, as a map from key to value.
	Load    func(ctx context.Context, prefix string) (map[string][]byte, error)
	Blobs   *blob.Store
	Cluster Cluster
	// SharedDir returns a template's checkpoint_dir, or "" if that is unknown.
	SharedDir func(ctx context.Context, template string) string
	Log       hclog.Logger
	// Counters count the results of rollouts. Each request is counted by one of them.
	Counters []ResultCounter
}

// Registry serves the requests for models and images. Any agent can store pieces, while the other methods work only
// during Lead. It is safe for concurrent use.
type Registry struct {
	Pieces
	cfg Config

	mu     sync.Mutex
	term   *term
	loaded chan struct{} // closed while term is set
}

// term is the state of one period of leadership.
type term struct {
	table     *table
	content   *contentStore
	rollouts  *rolloutRunner
	images    *imageImporter
	runPushes *runPushes
}

// New returns a registry that does not lead yet.
func New(cfg Config) *Registry {
	return &Registry{Pieces: Pieces{cfg.Blobs}, cfg: cfg, loaded: make(chan struct{})}
}

// Lead serves requests, advances rollouts and deletes unused files until ctx ends.
func (r *Registry) Lead(ctx context.Context, consulTerm Term) {
	records, err := r.cfg.Load(ctx, catalog.Prefix)
	for delay := retry.Exponential(100*time.Millisecond, 2*time.Second); err != nil; {
		if retry.Sleep(ctx, delay.NextBackOff()) != nil {
			return
		}
		r.cfg.Log.Warn("failed to read the model registry; retrying", "error", err)
		records, err = r.cfg.Load(ctx, catalog.Prefix)
	}
	t := &term{table: newTable(ctx, consulTerm, records, r.cfg.Log)}
	t.content = newContentStore(r.cfg, t.table)
	t.rollouts = newRolloutRunner(r.cfg, t.table)
	t.images = &imageImporter{cfg: r.cfg, table: t.table, content: t.content, imports: newImportQueue(r.cfg.Log), quota: &imageQuota{r.cfg, t.table, t.content.removed}, limits: newPullLimits()}
	t.runPushes = newRunPushes(ctx, t.content)
	defer t.runPushes.wait()
	var workers sync.WaitGroup
	workers.Go(func() { t.content.run(ctx) })
	workers.Go(func() { t.rollouts.run(ctx) })
	workers.Go(func() { t.images.imports.run(ctx) })
	workers.Go(func() { t.images.quota.run(ctx) })
	r.setTerm(t)
	<-ctx.Done()
	r.setTerm(nil)
	workers.Wait()
}

func (r *Registry) setTerm(t *term) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.term = t
	if t == nil {
		r.loaded = make(chan struct{})
	} else {
		close(r.loaded)
	}
}

func (r *Registry) currentTerm() (*term, <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.term, r.loaded
}

// awaitTerm returns the current term. It waits up to loadWait for a new leader to read the records.
func (r *Registry) awaitTerm(ctx context.Context) (*term, error) {
	for {
		t, loaded := r.currentTerm()
		if t != nil {
			return t, nil
		}
		select {
		case <-loaded:
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(loadWait):
			return nil, fmt.Errorf("the model registry is not loaded: %w", gang.ErrNotLeading)
		}
	}
}
