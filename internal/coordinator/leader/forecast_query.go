package leader

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/view"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

const (
	// Forecast queries share a cache of up to maxRecentTemplates templates. Each template stays in it for recentTemplateTTL.
	maxRecentTemplates = 256
	recentTemplateTTL  = 5 * time.Second
	// completeTimeout is how long a query waits for templates and model versions before it continues without them.
	completeTimeout = 100 * time.Millisecond
)

// ForecastGangs estimates when gangs will run. The loop only copies state, in time proportional to the query's size.
func (l *Loop) ForecastGangs(ctx context.Context, in ganginfo.ForecastQuery) (ganginfo.ForecastResult, error) {
	in.Specs = slices.Clone(in.Specs)
	refused := l.completeSpecs(ctx, in.Specs)
	job, err := readCore(ctx, l, func(v coordinator.View) *view.ForecastQueryJob { return v.ForecastGangs(in) })
	if err != nil {
		return ganginfo.ForecastResult{}, err
	}
	out := job.Run()
	for _, i := range refused {
		out.Specs[i] = ganginfo.SpecForecast{Code: client.WaitTemplateUnavailable, Position: out.Specs[i].Position}
	}
	return out, nil
}

// completeSpecs completes the specs as a submission would. It adds the template's defaults, and the model version,
// which decides whether lanes are warm. It returns the indexes of the specs whose template or model is missing.
func (l *Loop) completeSpecs(ctx context.Context, specs []gang.Spec) (refused []int) {
	ctx, cancel := context.WithTimeout(ctx, completeTimeout)
	defer cancel()
	for i := range specs {
		name := specs[i].Template
		template, err := l.recentTemplates.Get(ctx, name, func(ctx context.Context) (msg.Template, error) { return l.CheckTemplate(ctx, name) })
		if err == nil {
			template.Fill(&specs[i])
			err = l.peek(ctx, &specs[i], "")
		}
		if errors.As(err, new(*gang.RefusedError)) {
			refused = append(refused, i)
		}
	}
	return refused
}

// RefusedSizes returns a refusal for each gang that can never run at its size. The gangs must differ only in size.
func (l *Loop) RefusedSizes(ctx context.Context, specs []gang.Spec) ([]gang.SizeRefusal, error) {
	template, err := l.CheckTemplate(ctx, specs[0].Template)
	if err != nil {
		return nil, err
	}
	type result struct {
		refusals []gang.SizeRefusal
		err      error
	}
	checked, err := readCore(ctx, l, func(v coordinator.View) result {
		refusals, err := v.RefusedSizes(specs, template)
		return result{refusals, err}
	})
	return checked.refusals, errors.Join(err, checked.err)
}
