package leader

import (
	"context"

	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/gang"
)

// poolsAnswer is delivered only after a commit that proves the leader lock, so that a deposed
// leader cannot resize a pool.
type poolsAnswer struct {
	pools gang.Pools
	err   error
}

// Pools returns the capacity plan once it is durable.
func (l *Loop) Pools(ctx context.Context) (gang.Pools, error) {
	answer, err := ask(ctx, l, func(v coordinator.View) (a poolsAnswer) {
		a.pools, a.err = v.Pools()
		return a
	})
	if err != nil {
		return gang.Pools{}, err
	}
	return answer.pools, answer.err
}
