package service

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

// useLargeModel replaces the catalog with a model that needs 16 GPUs to meet its target.
func useLargeModel(h *harness) {
	model := testCatalog.Models[0]
	took := map[int]time.Duration{4: 19 * time.Minute, 8: 10 * time.Minute, 16: 4 * time.Minute}
	model.Measured = video.RunTimeTable{{Size: model.Sizes[0], Seconds: 2, Took: took}}
	model.Tiers = []video.Tier{{Name: "production", Within: 5 * time.Minute, Price: 1}}
	settings := *h.leader().settings.Load()
	settings.Catalog = video.Catalog{Default: model.Name, Models: []video.Model{model}}
	h.leader().Reconfigure(settings)
}

func TestEstimate_UsesTheLargestCountThatCanRun(t *testing.T) {
	for maxGPUs, want := range map[int]struct {
		gpus int
		run  time.Duration
	}{
		16: {16, 4 * time.Minute},
		15: {8, 10 * time.Minute},
		4:  {4, 19 * time.Minute},
	} {
		runServiceWith(t, func(h *harness) { h.maxGPUs = maxGPUs }, func(ctx context.Context, h *harness) {
			useLargeModel(h)
			quoted, err := h.leader().Estimate(ctx, "a", &video.Request{Prompt: "a boat"})
			if err != nil {
				t.Fatal(err)
			}
			created := h.create(ctx, submission("a boat")).Plan
			for _, plan := range []video.Plan{*quoted, created} {
				largest := plan.Gang.Elastic[len(plan.Gang.Elastic)-1].GPUs
				price := video.Money(want.gpus * int(want.run.Seconds()))
				if plan.GPUs != want.gpus || largest != want.gpus || plan.RunMillis != want.run.Milliseconds() || plan.Cost != price {
					t.Errorf("with at most %d GPUs, the plan is %+v", maxGPUs, plan)
				}
			}
		})
	}
}

func TestEstimate_RefusesAModelThatCannotRun(t *testing.T) {
	runServiceWith(t, func(h *harness) { h.maxGPUs = 2 }, func(ctx context.Context, h *harness) {
		useLargeModel(h)
		_, quoted := h.leader().Estimate(ctx, "a", &video.Request{Prompt: "a boat"})
		_, _, created := h.leader().Create(ctx, submission("a boat"))
		for _, err := range []error{quoted, created} {
			refusal, refused := errors.AsType[*gang.RefusedError](err)
			if !refused || refusal.Field != "model" || strings.Contains(refusal.Reason, "cluster") {
				t.Errorf("got %v, want a refusal of the model that does not describe the cluster", err)
			}
		}
	})
}

func TestEstimate_ToleratesAHungScheduler(t *testing.T) {
	runServiceWith(t, func(h *harness) { h.hangs["sizes"] = true }, func(ctx context.Context, h *harness) {
		h.awaitState(ctx, h.create(ctx, submission("a boat")).ID, video.Succeeded)
		time.Sleep(sizeCheckTTL) // lets the abandoned call end
	})
}
