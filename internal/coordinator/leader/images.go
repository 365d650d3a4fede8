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

// ImagePinner fixes the versions of the images that gangs name themselves, pulling them if necessary.
// They stay in the registry at least until release.
type ImagePinner interface {
	PinImages(ctx context.Context, specs []gang.Spec, rules policy.Rules) (release func(), err error)
}

// pinImages contacts no OCI registry for a submission that policy refuses.
func (l *Loop) pinImages(ctx context.Context, in msg.SubmitRequest) (release func(), err error) {
	if l.cfg.Images == nil || !slices.ContainsFunc(in.Specs, hasOwnImage) {
		return func() {}, nil
	}
	// The loop may still read the copy after a caller has left.
	copied := in
	copied.Specs = slices.Clone(in.Specs)
	type verdict struct{ refusal error }
	checked, err := ask(ctx, l, func(v coordinator.View) verdict { return verdict{v.Precheck(copied)} })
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
