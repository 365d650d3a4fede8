package compat

import "testing"

func TestMissing_AllowsOnlyAdditions(t *testing.T) {
	was := decode[any](t, `{"a": [{"b": 1}], "c": null, "why": "x"}`)
	for is, want := range map[string]int{
		`{"a": [{"b": 1, "new": 2}], "c": null, "why": "y"}`: 0,
		`{"a": [{"b": 2}], "c": null, "why": "x"}`:           1,
		`{"a": [], "why": {}}`:                               3,
	} {
		if got := Missing(was, decode[any](t, is), "why"); len(got) != want {
			t.Errorf("%s: %q, want %d differences", is, got, want)
		}
	}
}
