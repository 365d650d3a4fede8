package gang

import "testing"

func TestSeal_IsValidOnlyForItsFence(t *testing.T) {
	const key = SealKey("secret")
	sealed := key.Seal(Fence{1, 23})
	for name, c := range map[string]struct {
		key   SealKey
		shown Sealed
		want  bool
	}{
		"unchanged seal":                {key, sealed, true},
		"seal with a later term":        {key, Sealed{Fence{1, 24}, sealed.Seal}, false},
		"seal with a different epoch":   {key, Sealed{Fence{12, 3}, sealed.Seal}, false},
		"fence without a seal":          {key, Sealed{Fence: sealed.Fence}, false},
		"seal from a different cluster": {key, SealKey("other").Seal(sealed.Fence), false},
		"empty seal with an empty key":  {"", SealKey("").Seal(sealed.Fence), false},
	} {
		if got := c.key.Verify(c.shown); got != c.want {
			t.Errorf("%s: Verify() = %v, want the opposite", name, got)
		}
	}
}
