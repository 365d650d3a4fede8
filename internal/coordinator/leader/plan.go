package leader

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/gang"
)

const (
	// planTime limits the simulation of one plan. planWait limits how long a plan waits for other plans to finish.
	planTime = 3 * time.Second
	planWait = 10 * time.Second
	// planSpacing limits plans to 1/planSpacing of the loop's time.
	planSpacing = 100
)

// Plan predicts what Submit would do. The loop only checks the gangs and copies the scheduler's
// state. The simulation runs on the caller's goroutine, one at a time.
func (l *Loop) Plan(ctx context.Context, specs []gang.Spec) (client.Plan, error) {
	if err := gangs.CheckCount(specs); err != nil {
		return client.Plan{}, err
	}
	in, err := l.checkSubmission(ctx, specs, func(spec *gang.Spec, image string) error { return l.peek(ctx, spec, image) })
	if err != nil {
		return client.Plan{}, err
	}
	select {
	case l.planning <- struct{}{}:
	case <-time.After(planWait):
		return client.Plan{}, fmt.Errorf("other plans are in progress: %w", gang.ErrOverloaded)
	case <-ctx.Done():
		return client.Plan{}, ctx.Err()
	}
	type copied struct {
		run     *coordinator.DryRun
		refusal error
		next    time.Time // the earliest time at which another plan may start
	}
	// Ignore cancellation, so that a caller that gives up does not free the slot early.
	c, err := readCore(context.WithoutCancel(ctx), l, func(v coordinator.View) copied {
		started := time.Now()
		run, refusal := v.DryRun(in)
		return copied{run, refusal, started.Add(min(planWait, planSpacing*time.Since(started)))}
	})
	defer func() { time.AfterFunc(time.Until(c.next), func() { <-l.planning }) }()
	if c.run == nil {
		return client.Plan{}, cmp.Or(err, c.refusal)
	}
	ctx, cancel := context.WithTimeout(ctx, planTime)
	defer cancel()
	return c.run.Plan(func() bool { return ctx.Err() != nil })
}
