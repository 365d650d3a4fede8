package leader

import (
	"cmp"
	"context"
	"errors"

	"github.com/gangd/gangd/internal/gang"
)

// Pinner resolves a gang's model and image to fixed versions. The versions stay in the registry at least until
// release is called.
type Pinner interface {
	Pin(ctx context.Context, spec *gang.Spec, image string) (release func(), err error)
	// Peek resolves the versions without any effect on the registry.
	Peek(ctx context.Context, spec *gang.Spec, image string) error
}

func (l *Loop) pin(ctx context.Context, spec *gang.Spec, image string) (release func(), err error) {
	if l.cfg.Pinner == nil {
		return func() {}, nil
	}
	if err := l.inheritVersion(ctx, spec); err != nil {
		return nil, err
	}
	release, err = l.cfg.Pinner.Pin(ctx, spec, image)
	if errors.As(err, new(*gang.RefusedError)) {
		err = gang.NameRefused(spec.Name, err)
	}
	return release, err
}

func (l *Loop) peek(ctx context.Context, spec *gang.Spec, image string) error {
	if l.cfg.Pinner == nil {
		return nil
	}
	if err := l.inheritVersion(ctx, spec); err != nil {
		return err
	}
	return gang.NameRefused(spec.Name, l.cfg.Pinner.Peek(ctx, spec, image))
}

func (l *Loop) inheritVersion(ctx context.Context, spec *gang.Spec) error {
	// A gang that resumes from a checkpoint uses the source gang's model version, because the checkpoint fits no other.
	if c := spec.Checkpoint; c != nil && c.ResumeFrom != "" {
		source, err := l.Gang(ctx, c.ResumeFrom)
		if err != nil && !errors.Is(err, gang.ErrNotFound) {
			return err
		}
		if s := source.Spec; s != nil && s.Tenant == spec.Tenant && gang.ModelName(s.Model) == cmp.Or(spec.Model, spec.Template) {
			spec.Model = s.Model
		}
	}
	return nil
}
