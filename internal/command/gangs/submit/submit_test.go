package submit

import (
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

func TestFinalGang(t *testing.T) {
	draft := gang.Spec{Name: "draft", Array: "1-3"}
	upscale := gang.Spec{Name: "upscale", After: []gang.Dependency{{Gang: "draft"}}}
	for want, specs := range map[int][]gang.Spec{3: {draft, upscale}, 0: {upscale, draft}, -1: {draft}} {
		if got := finalGang(specs); got != want {
			t.Errorf("got %d, want %d", got, want)
		}
	}
}
