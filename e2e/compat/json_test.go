package compat

import "testing"

func TestMissing_AllowsOnlyAdditions(t *testing.T) {
	released := decode[any](t, `{"a": [{"b": 1}], "c": null, "why": "x"}`)
	for current, want := range map[string]int{
		`{"a": [{"b": 1, "new": 2}], "c": null, "why": "y"}`: 0,
		`{"a": [{"b": 2}], "c": null, "why": "x"}`:           1,
		`{"a": [], "why": {}}`:                               3,
	} {
		if got := Missing(released, decode[any](t, current), "why"); len(got) != want {
			t.Errorf("%s: %q, want %d differences", current, got, want)
		}
	}
}

func TestMissing_AllowsADroppedFieldOnlyAtItsPath(t *testing.T) {
	released := decode[any](t, `{"saved": [{"trees": true}], "unsaved": {"trees": true}}`)
	got := Missing(released, decode[any](t, `{"saved": [{}], "unsaved": {}}`))
	if len(got) != 1 || got[0] != ".unsaved.trees: removed" {
		t.Errorf("the differences are %q, want only .unsaved.trees", got)
	}
}
