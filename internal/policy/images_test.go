package policy

import (
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

func TestImages_Allows(t *testing.T) {
	p := Images{Registries: []string{"*.example.com", "docker.io/library/*"}}
	for reference, want := range map[string]bool{
		"python": true, "index.docker.io/library/python:3": true, "r.example.com/a/b:1": true,
		"pytorch/pytorch": false, "other.org/r.example.com/a": false, "r.example.com:8500/a": false,
	} {
		if ref, ok := gang.ParseImage(reference); !ok || p.Allows(ref) != want || (Images{}).Allows(ref) {
			t.Errorf("%s is %+v, and allowed is not %v", reference, ref, want)
		}
	}
	for _, reference := range []string{"a:${meta.x}", "https://a.io/b", "a.io/b/../c", "u:p@a.io/b", "a\n", "-a"} {
		if ref, ok := gang.ParseImage(reference); ok {
			t.Errorf("%q was read as %+v", reference, ref)
		}
	}
}
