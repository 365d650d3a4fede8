package coordinator

import (
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

func TestJobspec_WarnsOnlyOnReleasedKeepers(t *testing.T) {
	for lacking, warns := range map[gang.Capability]bool{"": false, gang.CapabilityJobspecRuntime: true} {
		w, spec := ready(t, 45, 1, 1), simSpec(8, 8)
		w.mute, w.lacking, spec.Overrides = true, lacking, &gang.Overrides{Jobspec: &gang.Jobspec{}}
		id := w.submit(spec)
		w.until(1, "success", func() bool { return w.state(id) == gang.Succeeded })
		if warning := w.core.gangs.Get(id).Record().OutputWarning; (warning != "") != warns {
			t.Errorf("without %q, the warning is %q", lacking, warning)
		}
	}
}

func TestJobspec_AllocDataNeedsUpgradedKeepers(t *testing.T) {
	for arg, want := range map[string]bool{
		"${gangd.NOMAD_ALLOC_DIR}/data/m": true, `"$NOMAD_ALLOC_DIR"/data`: true, "../alloc/data": true, "/data": false, "../alloc/dataset": false,
	} {
		spec := gang.Spec{Overrides: &gang.Overrides{Args: []string{arg}, Jobspec: &gang.Jobspec{}}}
		if spec.RequiredCapabilities().Has(gang.CapabilityJobspecRuntime) != want {
			t.Errorf("%s requires %v", arg, spec.RequiredCapabilities())
		}
	}
}
