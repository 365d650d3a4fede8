package agent

import (
	"context"
	"fmt"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

// sizeChecker is the part of the leader's loop that checkModelSizes uses.
type sizeChecker interface {
	RefusedSizes(ctx context.Context, specs []gang.Spec) ([]gang.SizeRefusal, error)
}

// checkModelSizes returns a finding for each model that cannot run at all, and a warning for each that lists more
// GPUs than its template supports. A count above a tier's limit or the cluster's size is not an error, because the
// same model block may be used in many clusters.
func checkModelSizes(ctx context.Context, leader sizeChecker, models []video.Model) (findings, warnings []client.Finding) {
	for _, model := range models {
		problem, canRun := checkSizesOf(ctx, leader, &model)
		switch {
		case problem == nil:
		case canRun:
			warnings = append(warnings, *problem)
		default:
			findings = append(findings, *problem)
		}
	}
	return findings, warnings
}

// checkSizesOf returns a problem with one model's GPU counts, or nil. canRun is false if one of the model's tiers can
// run none of them, unless the cause is a quota, which may be larger for some tenants.
func checkSizesOf(ctx context.Context, leader sizeChecker, model *video.Model) (problem *client.Finding, canRun bool) {
	for _, tier := range model.Tiers {
		specs := model.GangsByCount("", tier.Name)
		refusals, err := leader.RefusedSizes(ctx, specs)
		if err != nil {
			return nil, true // other checks report a missing template or an outage
		}
		if len(refusals) == len(specs) && refusals[0].Reason.Code != gang.OverQuota { // some tenants may have a larger quota
			return &client.Finding{
				Where:   "gangd",
				Problem: fmt.Sprintf("model %s cannot run in tier %s with any of its GPU counts: %v", model.Name, tier.Name, refusals[0].Reason),
				Advice:  "add a count that can run to the model's `took`, or remove the model; until then its requests are refused",
			}, false
		}
		for _, refusal := range refusals {
			if refusal.ByTemplate && problem == nil {
				problem = &client.Finding{
					Where:   "gangd",
					Problem: fmt.Sprintf("model %s lists more GPUs than its template supports: %s", model.Name, refusal.Reason.Reason),
					Advice:  "remove the larger counts from the model's `took`, or change its template; until then its videos use fewer GPUs",
				}
			}
		}
	}
	return problem, true
}
