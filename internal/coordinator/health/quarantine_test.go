package health

import (
	"errors"
	"testing"

	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
)

func TestFind_AcceptsUniquePrefix(t *testing.T) {
	j := NewJudge(new(step.Step), nil, nil, nil, nil, nil)
	j.Restore([]*gang.Quarantine{{UUID: "GPU-a", Manual: true}, {UUID: "GPU-abc", Manual: true}})
	for prefix, want := range map[string]string{"GPU-a": "GPU-a", "GPU-ab": "GPU-abc"} {
		if q, err := j.Find(prefix); err != nil || q.UUID != want {
			t.Errorf("Find(%q) = %q, %v; want %q", prefix, q.UUID, err, want)
		}
	}
	for _, prefix := range []string{"", "GPU-b"} {
		if _, err := j.Find(prefix); !errors.Is(err, gang.ErrNoQuarantine) {
			t.Errorf("Find(%q): got %v, want ErrNoQuarantine", prefix, err)
		}
	}
	var refused *gang.RefusedError
	if _, err := j.Find("GPU-"); !errors.As(err, &refused) || refused.Field != "gpu" {
		t.Errorf("ambiguous prefix: got %v, want a refusal of field gpu", err)
	}
}
