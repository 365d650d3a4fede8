package leader

import (
	"cmp"
	"context"
	"errors"

	"github.com/gangd/gangd/internal/gang"
)

// Pinner fixes the versions of a gang's model and image. They stay in the registry at least until release.
type Pinner interface {
	Pin(ctx context.Context, spec *gang.Spec, image string) (release func(), err error)
}

func (l *Loop) pin(ctx context.Context, spec *gang.Spec, image string) (release func(), err error) {
	if l.cfg.Pinner == nil {
		return func() {}, nil
	}
	// A checkpoint fits only the version that saved it.
	if c := spec.Checkpoint; c != nil && c.ResumeFrom != "" {
		source, err := l.Gang(ctx, c.ResumeFrom)
		if err != nil && !errors.Is(err, gang.ErrNotFound) {
			return nil, err
		}
		if s := source.Spec; s != nil && s.Tenant == spec.Tenant && gang.ModelName(s.Model) == cmp.Or(spec.Model, spec.Template) {
			spec.Model = s.Model
		}
	}
	release, err = l.cfg.Pinner.Pin(ctx, spec, image)
	if errors.As(err, new(*gang.RefusedError)) {
		err = gang.NameRefused(spec.Name, err)
	}
	return release, err
}
