package registry

import (
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

func TestPeek_ImportsNoImage(t *testing.T) {
	f := newFixture(t)
	digest := f.push("wan", "weights")
	spec := gang.Spec{Model: "wan"}
	f.must(f.registry.Peek(t.Context(), &spec, "example.test/runner:1"))
	models, err := f.registry.List(t.Context())
	f.must(err)
	if len(spec.Pins) != 2 || spec.Pins[0].Digest != digest || spec.Pins[1].Digest != "" || len(models) != 1 {
		t.Errorf("got pins %+v and models %+v, want the model pinned, an empty image pin, and no new record", spec.Pins, models)
	}
	if f.registry.Peek(t.Context(), &gang.Spec{Model: "other@abcd"}, "") == nil {
		t.Error("an unknown version was accepted")
	}
}
