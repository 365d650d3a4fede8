package api

import (
	"context"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/fleet/catalog"
)

// addResults adds the results of m's rollout, if it has one, to the view of m. They cover all tenants.
func (a registryAPI) addResults(ctx context.Context, view *client.RegistryModel, m catalog.Model) error {
	if view.Rollout == nil {
		return nil
	}
	comparison, err := a.models.Compare(ctx, m)
	if comparison != nil {
		view.Rollout.Results = rolloutResultsView(*comparison)
	}
	return err
}

func rolloutResultsView(c catalog.Comparison) *client.RolloutResults {
	out := &client.RolloutResults{Current: versionResultsView(c.Current), Candidate: versionResultsView(c.Candidate)}
	for _, unit := range catalog.Units {
		t := client.WorkTime{Unit: unit, Current: c.Current.Timing(unit).GPUSecondsEach(), Candidate: c.Candidate.Timing(unit).GPUSecondsEach()}
		if t.Current > 0 {
			t.Ratio = t.Candidate / t.Current
		}
		if t.Current > 0 || t.Candidate > 0 {
			out.Times = append(out.Times, t)
		}
	}
	return out
}

func versionResultsView(r catalog.Results) client.VersionResults {
	return client.VersionResults{
		Requests: r.Requests(), Succeeded: r.Succeeded, Failed: r.Failures(), Causes: r.Failed, Blocked: r.Blocked, RenderedAgain: r.RenderedAgain,
	}
}
