package leader

import (
	"cmp"
	"context"
	"slices"

	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
)

// ImagePinner resolves the images that gangs specify themselves, instead of through their template, to fixed
// versions. It pulls them if necessary. The versions stay in the registry at least until release is called.
type ImagePinner interface {
	PinImages(ctx context.Context, specs []gang.Spec, rules policy.Rules) (release func(), err error)
}

// pinImages pins the gangs' own images. It checks the policy first, so that a refused submission contacts no OCI registry.
func (l *Loop) pinImages(ctx context.Context, in msg.SubmitRequest) (release func(), err error) {
	if l.cfg.Images == nil || !slices.ContainsFunc(in.Specs, hasOwnImage) {
		return func() {}, nil
	}
	// Copy the request, because the loop may still read it after the caller has returned.
	copied := in
	copied.Specs = slices.Clone(in.Specs)
	type verdict struct{ refusal error }
	checked, err := readCore(ctx, l, func(v coordinator.View) verdict { return verdict{v.Precheck(copied)} })
	err = cmp.Or(err, checked.refusal)
	if err != nil {
		return nil, err
	}
	return l.cfg.Images.PinImages(ctx, in.Specs, l.coreConfig().Policy)
}

func hasOwnImage(s gang.Spec) bool {
	_, named := s.OwnImage()
	return named
}
