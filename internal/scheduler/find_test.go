package scheduler

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// If GPUs of two models become free together, a gang that accepts either starts on the model that has enough.
func TestStart_TwoGPUModelsFreedTogether(t *testing.T) {
	other := benchNode("n-1", "l0")
	for i := range other.GPUs {
		other.GPUs[i].Model = "A100-80GB"
	}
	h := newHarness(t, benchNode("n-0", "l0"), other)
	h.submit(gangNeeding("half", "low", 4, gang.Need{}, time.Hour))
	h.submit(gangNeeding("rest", "low", 4, gang.Need{}, time.Hour))
	h.submitNodes("", "full", 1, time.Hour)
	h.submitNodes("", "either", 1, time.Hour)
	h.apply(Together{Release{Seat{ID: "half", Attempt: 1}}, Release{Seat{ID: "full", Attempt: 1}}})
	if _, at := h.outcome("either"); len(at) != 1 || at[0].Node != "n-1" {
		t.Errorf("the gang started on %v, want n-1", at)
	}
}
