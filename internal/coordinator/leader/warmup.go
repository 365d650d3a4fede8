package leader

import (
	"context"
	"slices"

	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
)

// Declare tells the core of this term the registry's models, and the lanes that rollouts need.
func (l *Loop) Declare(ctx context.Context, d catalog.Declaration) error {
	_, err := l.request(ctx, func(reply int) coordinator.Input { return coordinator.ModelsDeclared{Declaration: d, Reply: reply} })
	return err
}

// Warmth counts the lanes of the declared rollout of a NAME@VERSION.
func (l *Loop) Warmth(ctx context.Context, model string) (catalog.Warmth, error) {
	return ask(ctx, l, func(v coordinator.View) catalog.Warmth { return v.Warmth(model) })
}

func (w *writer) submitWarmups(a coordinator.SubmitWarmups) {
	w.call(callKey("warmup/"+a.Spec.Model), &call{}, w.warmups, func(ctx context.Context) coordinator.Input {
		_, err := w.loop.Submit(ctx, slices.Repeat([]gang.Spec{a.Spec}, a.Count))
		return coordinator.WarmupsSubmitted{Model: a.Spec.Model, Err: err}
	})
}
