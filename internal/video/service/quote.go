package service

import (
	"context"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

const (
	// The scheduler's responses to size checks are cached for sizeCheckTTL, in at most maxSizeChecks entries.
	maxSizeChecks = 4096
	sizeCheckTTL  = 5 * time.Second
	// sizeCheckTimeout is how long a request waits for the scheduler's response before it continues without one.
	sizeCheckTimeout = time.Second
)

// sizeCheckKey is the cache key of a size check. It holds everything that decides which GPU counts a video can use.
type sizeCheckKey struct {
	model        *video.Model // a reload changes the pointer, and so the key
	tenant, tier string
}

// Estimate plans a tenant's request with a GPU count that the scheduler accepts.
func (s *Service) Estimate(ctx context.Context, tenant string, r *video.Request) (*video.Plan, error) {
	catalog := s.Catalog()
	plan, err := catalog.Plan(r)
	if err != nil {
		return nil, err
	}
	model, err := catalog.Find(r.Model)
	if err != nil {
		return nil, err
	}
	refused := s.refusedSizes(ctx, sizeCheckKey{model: model, tenant: tenant, tier: plan.Tier})
	if len(refused) == 0 {
		return plan, nil
	}
	return catalog.PlanWithout(r, refused)
}

// refusedSizes returns the GPU counts that the scheduler refuses for a model, tenant and tier. It returns nil if the
// scheduler cannot decide, as when Nomad is down. Videos are then accepted, and wait.
func (s *Service) refusedSizes(ctx context.Context, key sizeCheckKey) []gang.SizeRefusal {
	ctx, cancel := context.WithTimeout(ctx, sizeCheckTimeout)
	defer cancel()
	refused, err := s.sizeChecks.Get(ctx, key, func(ctx context.Context) ([]gang.SizeRefusal, error) {
		return s.cfg.Gangs.RefusedSizes(ctx, key.model.GangsByCount(key.tenant, key.tier))
	})
	if err != nil {
		return nil
	}
	return refused
}
