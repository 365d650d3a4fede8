package agent

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/coordinator/leader"
	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/fleet/registry"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// addModelRegistry makes the loop run the model registry during each term, and use it to pin the model and image
// versions of submissions.
func (a *agent) addModelRegistry(loop *leader.LoopConfig, log hclog.Logger) *registry.Registry {
	port := registryPort{a}
	counters := []registry.ResultCounter{port.gangResults, port.videoResults}
	models := registry.New(registry.Config{Load: port.load, Blobs: a.blobs, Cluster: port, SharedDir: a.nomad.CheckpointDir, Log: log, Counters: counters})
	a.models = models
	runOtherServices := loop.WhileLeading
	loop.Pinner = models
	loop.Images = models
	loop.WhileLeading = func(ctx context.Context, term leader.Term) {
		var running sync.WaitGroup
		defer running.Wait()
		if runOtherServices != nil {
			running.Go(func() { runOtherServices(ctx, term) })
		}
		models.Lead(ctx, term)
	}
	return models
}

// registryPort implements registry.Cluster.
type registryPort struct{ agent *agent }

func (p registryPort) load(ctx context.Context, prefix string) (map[string][]byte, error) {
	found, err := p.agent.store.Load(ctx, prefix)
	records := make(map[string][]byte, len(found))
	for _, kv := range found {
		records[kv.Key] = kv.Value
	}
	return records, err
}

func (p registryPort) gangResults(ctx context.Context, name string, started int64) (map[string]catalog.Results, error) {
	return p.agent.loop.RolloutResults(ctx, name, started)
}

func (p registryPort) videoResults(ctx context.Context, name string, started int64) (map[string]catalog.Results, error) {
	if p.agent.videos == nil {
		return nil, nil
	}
	return p.agent.videos.RolloutResults(ctx, name, started)
}

// Prefetch implements registry.Cluster.
func (p registryPort) Prefetch(ctx context.Context, request weights.Prefetch) error {
	return p.agent.loop.PrefetchWeights(ctx, request)
}

// Usage implements registry.Cluster.
func (p registryPort) Usage(ctx context.Context, digest string) (u catalog.Usage, err error) {
	if videos := p.agent.videos; videos != nil {
		u.Videos, err = videos.Pinned(ctx, digest)
		if err != nil {
			return u, err
		}
	}
	u.Status, err = p.agent.loop.WeightsStatus(ctx, digest)
	return u, err
}

// Declare implements registry.Cluster.
func (p registryPort) Declare(ctx context.Context, d catalog.Declaration) error {
	return p.agent.loop.Declare(ctx, d)
}

// Warmth implements registry.Cluster.
func (p registryPort) Warmth(ctx context.Context, model string) (catalog.Warmth, error) {
	return p.agent.loop.Warmth(ctx, model)
}

// WhyBroken implements registry.Cluster.
func (p registryPort) WhyBroken(ctx context.Context, name string, started int64) (string, error) {
	if p.agent.videos == nil {
		return "", nil
	}
	return p.agent.videos.WhyBroken(ctx, name, started)
}

// CheckTemplate implements registry.Cluster.
func (p registryPort) CheckTemplate(ctx context.Context, name string) error {
	_, err := p.agent.loop.CheckTemplate(ctx, name)
	return err
}

// TypicalGang implements registry.Cluster. It returns the gang for a default request to the first video model that
// has these weights. Without such a model, it returns a minimal spec.
func (p registryPort) TypicalGang(name string) gang.Spec {
	if videos := p.agent.videos; videos != nil {
		for _, m := range videos.Catalog().Models {
			if cmp.Or(m.Weights, m.Template) != name {
				continue
			}
			plan, err := videos.SamplePlan(context.Background(), &m)
			if err != nil { // no size fits the cluster, so the warm-up gangs will be refused with the reason
				return m.GangsByCount(gang.WarmupTenant, m.Tiers[0].Name)[0]
			}
			template, _ := p.agent.loop.CheckTemplate(context.Background(), m.Template) // if this fails, the warm-up gangs report the error
			plan.Gang.LoadTogether = template.LoadTogether
			return plan.Gang
		}
	}
	return gang.Spec{Reuse: gang.ReuseAny, Tier: warmupTier(p.agent.reloader.config().Rules.Tiers)}
}

// warmupTier returns the default tier or, if the configuration lacks it, the lowest.
func warmupTier(tiers []scheduler.Tier) string {
	if len(tiers) == 0 || slices.ContainsFunc(tiers, func(t scheduler.Tier) bool { return t.Name == config.DefaultTier }) {
		return config.DefaultTier
	}
	return tiers[len(tiers)-1].Name
}
