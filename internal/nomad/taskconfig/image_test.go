package taskconfig

import (
	"strings"
	"testing"
)

func TestParse_ValidatesImage(t *testing.T) {
	for image, valid := range map[string]bool{
		"ubuntu": true, "registry.example:5000/team/wan:1": true, "wan@sha256:" + strings.Repeat("a", 64): true,
		"docker://wan": false, "/images/wan.sif": false, "wan:${meta.tag}": false, "wan 1": false,
		strings.Repeat("a", 400): true, strings.Repeat("a", 401): false,
	} {
		s, errs := Parse(map[string]any{"command": "python", "image": image})
		if valid != (len(errs) == 0) || valid && s.Image != image {
			t.Errorf("%s: got %q and %v, want valid = %v", image, s.Image, errs, valid)
		}
	}
	if _, errs := Parse(map[string]any{"command": "python", "image": "wan", "launcher": []any{"bwrap"}}); len(errs) != 1 {
		t.Errorf("image with launcher: %v, want one error", errs)
	}
}
