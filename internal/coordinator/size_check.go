package coordinator

import (
	"errors"
	"fmt"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// RefusedSizes returns a refusal for each gang whose size its template, its tier, its tenant's quota or the idle
// cluster does not allow. It changes nothing.
func (v View) RefusedSizes(specs []gang.Spec, template msg.Template) ([]gang.SizeRefusal, error) {
	ad := v.core.admission
	var refusals []gang.SizeRefusal
	for _, spec := range specs {
		byTemplate, err := ad.checkSize(spec, template)
		if reason, refused := errors.AsType[*gang.RefusedError](err); refused {
			refusals = append(refusals, gang.SizeRefusal{GPUs: spec.GPUs, ByTemplate: byTemplate, Reason: reason})
		} else if err != nil {
			return nil, err
		}
	}
	if len(refusals) == len(specs) && !ad.step.Deciding() { // the leader may not know the nodes yet
		return nil, fmt.Errorf("check gang sizes: the new leader is still reconciling cluster state: %w", gang.ErrNotNow)
	}
	return refusals, nil
}

func (ad *admitter) checkSize(spec gang.Spec, template msg.Template) (byTemplate bool, err error) {
	template.Fill(&spec)
	if template.Requirements != nil && spec.GPUsPerNode == 0 {
		ad.derivePerNode(&spec, ad.templateNodes.PeekAll(&spec))
	}
	perNode, err := ad.checkFit(&spec, template)
	if err != nil {
		return false, err
	}
	if err := template.AdmitSize(&spec, perNode); err != nil {
		return true, err
	}
	return false, ad.cfg.Policy.CheckSize(&spec)
}
