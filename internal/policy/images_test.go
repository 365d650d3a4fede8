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
			t.Errorf("%s was parsed as %+v, want Allows = %v, and false for the zero Images", reference, ref, want)
		}
	}
	for _, reference := range []string{"a:${meta.x}", "https://a.io/b", "a.io/b/../c", "u:p@a.io/b", "a\n", "-a"} {
		if ref, ok := gang.ParseImage(reference); ok {
			t.Errorf("%q was parsed as %+v, want it rejected", reference, ref)
		}
	}
}

func TestImages_GrantsCredentials(t *testing.T) {
	p := Images{Registries: []string{"*"}, Credentials: []string{"r.example/team/*", "docker.io/acme/app"}}
	for reference, want := range map[string]bool{
		"r.example/team/app:1":            true,
		"R.Example/team/a/b":              true,
		"acme/app":                        true,
		"index.docker.io/acme/app:2":      true,
		"acme/app2":                       false,
		"acme/app/private":                false,
		"r.example/team":                  false,
		"r.example/team-b/app":            false,
		"r.example/finance/team/app":      false,
		"r.example/finance:team":          false,
		"r.example:8443/team/app":         false,
		"r.example.other.example/team/a":  false,
		"other.example/r.example/team/ab": false,
	} {
		if ref, ok := gang.ParseImage(reference); !ok || p.GrantsCredentials(ref) != want {
			t.Errorf("%s was parsed as %+v, want GrantsCredentials = %v", reference, ref, want)
		}
	}
	for _, reference := range []string{"r.example/team/../finance/app", "r.example/team/%2e%2e/app", "r.example/team//app", "r.example/team/a?x=y"} {
		if ref, ok := gang.ParseImage(reference); ok {
			t.Errorf("%q was parsed as %+v, want it rejected", reference, ref)
		}
	}
}
