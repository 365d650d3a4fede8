package gang

import "testing"

func TestSeal_IsValidOnlyForItsFence(t *testing.T) {
	const key = SealKey("secret")
	made := key.Seal(Fence{1, 23})
	for name, c := range map[string]struct {
		key   SealKey
		shown Sealed
		want  bool
	}{
		"as it was made":                 {key, made, true},
		"for a later term":               {key, Sealed{Fence{1, 24}, made.Seal}, false},
		"for another epoch":              {key, Sealed{Fence{12, 3}, made.Seal}, false},
		"without a seal":                 {key, Sealed{Fence: made.Fence}, false},
		"of another cluster":             {key, SealKey("other").Seal(made.Fence), false},
		"no seal, where there is no key": {"", SealKey("").Seal(made.Fence), false},
	} {
		if got := c.key.Verify(c.shown); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
