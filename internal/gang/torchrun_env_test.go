package gang

import "testing"

func TestOverridesValidate_ProtectsGangdsOwnVariables(t *testing.T) {
	for _, name := range []string{"GANGD_LANE_DIR", "NOMAD_TASK_DIR", "CUDA_VISIBLE_DEVICES", "NVIDIA_VISIBLE_DEVICES"} {
		for _, value := range []string{"", "1"} {
			o := Overrides{Env: map[string]string{name: value}}
			if o.Validate() == nil {
				t.Errorf("Validate accepted the reserved variable %s=%s", name, value)
			}
		}
	}
}
