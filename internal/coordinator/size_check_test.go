package coordinator

import (
	"cmp"
	"testing"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
)

// RefusedSizes must refuse a size exactly if a submission of the same gang is refused.
func TestRefusedSizes_AgreeWithAdmission(t *testing.T) {
	for name, c := range map[string]struct {
		privateNetwork bool
		templateLimit  int
		tierLimit      int
		perNode        int
	}{
		"limited only by the cluster": {},
		"one member":                  {privateNetwork: true},
		"one small member":            {privateNetwork: true, perNode: 4},
		"limited by the template":     {templateLimit: 8},
		"limited by the tier":         {tierLimit: 4},
	} {
		t.Run(name, func(t *testing.T) {
			w := readyWorld(t, 1, 2, 2)
			w.setPolicy(policy.Rules{Tiers: map[string]policy.Tier{simSpec(1, 0).Tier: {MaxGPUs: c.tierLimit}}})
			template := msg.Template{Version: w.version, PrivateNetwork: c.privateNetwork, MaxGPUs: c.templateLimit}
			refused := 0
			for reply, gpus := range []int{4, 8, 16, 1024} {
				specs := []gang.Spec{simSpec(gpus, c.perNode)}
				refusals, err := w.core.View().RefusedSizes(specs, template)
				if err != nil {
					t.Fatal(err)
				}
				w.send(msg.SubmitRequest{Specs: specs, Templates: map[string]msg.Template{specs[0].Template: template}, Reply: 900 + reply})
				submitted := w.answers[900+reply].Err
				if (submitted != nil) != (len(refusals) == 1) {
					t.Fatalf("%d GPUs: RefusedSizes returns %v, but a submission returns %v", gpus, refusals, submitted)
				}
				if submitted == nil {
					continue
				}
				refused++
				members := gpus / cmp.Or(c.perNode, 8)
				if want := (c.privateNetwork || c.templateLimit > 0) && members == 2; refusals[0].ByTemplate != want {
					t.Errorf("%d GPUs: ByTemplate is %t for %v", gpus, refusals[0].ByTemplate, submitted)
				}
			}
			if refused == 0 || refused == 4 {
				t.Errorf("%d of 4 sizes were refused, so the case shows nothing", refused)
			}
		})
	}
}
