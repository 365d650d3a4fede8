package taskconfig

import "testing"

// Whatever a tenant writes, the result does not depend on the template's other variables.
func FuzzRunVariables(f *testing.F) {
	for _, text := range []string{"${gangd.HF_TOKEN}", "${HF_TOKEN}", "${RANK} $${RANK}", "${GANGD_PARAM_x}"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		expand := func(token string) string {
			values := map[string]string{"RANK": "1", "GANGD_PARAM_x": "${gangd.HF_TOKEN}", "HF_TOKEN": token}
			expanded, _ := ExpandRunVariables(DeferRunVariables(text, nil), values)
			return expanded
		}
		if a, b := expand("a"), expand("b"); a != b {
			t.Errorf("%q reveals HF_TOKEN: %q, %q", text, a, b)
		}
	})
}
