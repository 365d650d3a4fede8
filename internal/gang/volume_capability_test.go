package gang

import "testing"

func TestRequiredCapabilities_Volumes(t *testing.T) {
	spec := Spec{Overrides: &Overrides{Volumes: make([]Volume, 1)}}
	if required := spec.RequiredCapabilities(); !required.Has(CapabilityImages) {
		t.Errorf("a gang with a volume requires only %v", required)
	}
}
