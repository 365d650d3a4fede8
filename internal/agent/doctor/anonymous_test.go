package doctor

import (
	"slices"
	"testing"
)

func TestAnonymous_Warnings(t *testing.T) {
	for facts, want := range map[Anonymous][]string{
		{}:                          nil,
		{ReadsConsul: true}:         {"consul"},
		{NomadNamespace: "default"}: {"nomad"},
	} {
		var got []string
		for _, warning := range facts.Warnings() {
			got = append(got, warning.Where)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%+v: warnings about %v, want %v", facts, got, want)
		}
	}
}
