package leader

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/view"
	"github.com/gangd/gangd/internal/gang"
)

const (
	// Inquiries share their reads of at most maxRecentTemplates templates for recentTemplateLasts.
	maxRecentTemplates  = 256
	recentTemplateLasts = 5 * time.Second
	// completeWithin is how long an inquiry waits for templates and model versions before it does without.
	completeWithin = 100 * time.Millisecond
)

// Prospects says when gangs should run. The loop only copies, in proportion to the inquiry's size.
func (l *Loop) Prospects(ctx context.Context, in gang.Inquiry) (gang.Prospects, error) {
	in.Specs = slices.Clone(in.Specs)
	refused := l.completeSpecs(ctx, in.Specs)
	job, err := ask(ctx, l, func(v coordinator.View) *view.ProspectJob { return v.Prospects(in) })
	if err != nil {
		return gang.Prospects{}, err
	}
	out := job.Run()
	for _, i := range refused {
		out.Openings[i] = gang.Opening{Code: gang.CodeTemplateUnavailable, Position: out.Openings[i].Position}
	}
	return out, nil
}

// completeSpecs adds what a submission would: the template's defaults, and the model version, which
// decides whether lanes are warm. It returns the indexes of the specs whose template or model is missing.
func (l *Loop) completeSpecs(ctx context.Context, specs []gang.Spec) (refused []int) {
	ctx, cancel := context.WithTimeout(ctx, completeWithin)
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

// RefusedSizes returns a refusal for each gang that can never run at its size. The gangs differ only in that.
func (l *Loop) RefusedSizes(ctx context.Context, specs []gang.Spec) ([]gang.SizeRefusal, error) {
	template, err := l.CheckTemplate(ctx, specs[0].Template)
	if err != nil {
		return nil, err
	}
	type result struct {
		refusals []gang.SizeRefusal
		err      error
	}
	checked, err := ask(ctx, l, func(v coordinator.View) result {
		refusals, err := v.RefusedSizes(specs, template)
		return result{refusals, err}
	})
	return checked.refusals, errors.Join(err, checked.err)
}
