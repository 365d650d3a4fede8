package agent

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/video"
)

// A candidate is reported if it has at least minCandidateFailures, and its failure rate is minFailureRatio times the
// current version's. The difference must also be minFailureScore standard errors, so that chance rarely explains it.
const (
	minCandidateFailures = 3
	minFailureRatio      = 2
	minFailureScore      = 2.5
)

// outsideCauses are the causes of failure that say nothing about a model's version.
var outsideCauses = []string{
	catalog.CauseInfrastructure, catalog.CauseInvalidRequest, catalog.CauseNotStarted,
	video.CodeRefused, video.CodeExpired, video.CodeStorage, video.CodeNotModerated,
}

// checkRollouts returns a finding for each rollout that has halted, or whose candidate fails far more often than the
// current version. It returns a warning if it cannot read the rollouts.
func checkRollouts(ctx context.Context, source rolloutSource) (findings, warnings []client.Finding) {
	models, err := source.List(ctx)
	if err != nil {
		return nil, rolloutsUnchecked(err)
	}
	for _, m := range models {
		if m.Rollout.Phase == catalog.Halted {
			findings = append(findings, client.Finding{
				Where:   "gangd",
				Problem: fmt.Sprintf("the rollout of %s has halted: %s", m.Pin(m.Rollout.Digest), m.Rollout.Reason),
				Advice:  fmt.Sprintf("new requests go to the current version; end the rollout with `gangd model rollback %s`", m.Name),
			})
			continue
		}
		comparison, err := source.Compare(ctx, m)
		if err != nil {
			return findings, rolloutsUnchecked(err)
		}
		if comparison == nil {
			continue
		}
		current, candidate := sampleOf(comparison.Current), sampleOf(comparison.Candidate)
		if candidate.isFarWorseThan(current) {
			findings = append(findings, client.Finding{
				Where: "gangd",
				Problem: fmt.Sprintf("the candidate %s has failed %.0f of %.0f requests, and the current version %.0f of %.0f",
					m.Pin(m.Rollout.Digest), candidate.failed, candidate.total, current.failed, current.total),
				Advice: fmt.Sprintf("see the causes with `gangd model status %s`, or end the rollout with `gangd model rollback %[1]s`", m.Name),
			})
		}
	}
	return findings, nil
}

func rolloutsUnchecked(err error) []client.Finding {
	return []client.Finding{{Where: "gangd", Problem: fmt.Sprintf("could not check the rollouts: %v", err), Advice: "run `gangd doctor` again"}}
}

// failureSample counts the requests that say something about a version. It omits those that failed for another reason.
type failureSample struct{ failed, total float64 }

func sampleOf(r catalog.Results) failureSample {
	failed := r.Blocked + r.Failures()
	// The current version's videos succeed despite a warning, so only the candidate could have failed for one.
	for _, cause := range slices.Concat(outsideCauses, video.DoubtfulWarnings) {
		failed -= r.Failed[cause]
	}
	return failureSample{failed: float64(failed), total: float64(failed + r.Succeeded)}
}

// isFarWorseThan compares two failure rates with a two-proportion z-test. If the other version has had no requests, as
// in a rollout at 100%, most of this version's must have failed.
func (s failureSample) isFarWorseThan(other failureSample) bool {
	if s.failed < minCandidateFailures {
		return false
	}
	rate := s.failed / s.total
	if other.total == 0 {
		return rate > 0.5
	}
	otherRate := other.failed / other.total
	pooled := (s.failed + other.failed) / (s.total + other.total)
	standardError := math.Sqrt(pooled * (1 - pooled) * (1/s.total + 1/other.total))
	return rate >= minFailureRatio*otherRate && rate-otherRate >= minFailureScore*standardError
}
