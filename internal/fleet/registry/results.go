package registry

import (
	"context"
	"fmt"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
)

// ResultCounter returns how one kind of request has ended during a rollout, by digest. The model's name and
// catalog.Rollout.Started identify the rollout.
type ResultCounter func(ctx context.Context, name string, started int64) (map[string]catalog.Results, error)

// Compare returns the results of a model's current version and of its candidate. The API, the metrics and the doctor
// all use it, so they agree. It returns nil if m has no rollout, or is an image.
func (r *Registry) Compare(ctx context.Context, m catalog.Model) (*catalog.Comparison, error) {
	if !m.Rollout.Active() || m.Pin(m.Current).Kind != gang.PinModel {
		return nil, nil
	}
	var sum catalog.Comparison
	for _, count := range r.cfg.Counters {
		results, err := count(ctx, m.Name, m.Rollout.Started)
		if err != nil {
			return nil, fmt.Errorf("count the requests of the rollout of %s: %w", m.Name, err)
		}
		sum.Current = sum.Current.Plus(results[m.Current])
		sum.Candidate = sum.Candidate.Plus(results[m.Rollout.Digest])
	}
	return &sum, nil
}
