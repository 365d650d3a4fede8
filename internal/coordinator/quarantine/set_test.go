package quarantine

import (
	"errors"
	"testing"

	"github.com/gangd/gangd/internal/coordinator/writeset"
	"github.com/gangd/gangd/internal/gang"
)

func TestFindAcceptsAUniquePrefix(t *testing.T) {
	s := New(new(writeset.Set))
	s.Restore([]*gang.Quarantine{{UUID: "GPU-a"}, {UUID: "GPU-abc"}})
	for prefix, want := range map[string]string{"GPU-a": "GPU-a", "GPU-ab": "GPU-abc"} {
		if q, err := s.Find(prefix); err != nil || q.UUID != want {
			t.Errorf("Find(%q) = %q, %v; want %q", prefix, q.UUID, err, want)
		}
	}
	for _, prefix := range []string{"", "GPU-b"} {
		if _, err := s.Find(prefix); !errors.Is(err, gang.ErrNoQuarantine) {
			t.Errorf("Find(%q): got %v, want ErrNoQuarantine", prefix, err)
		}
	}
	var refused *gang.RefusedError
	if _, err := s.Find("GPU-"); !errors.As(err, &refused) || refused.Field != "gpu" {
		t.Errorf("ambiguous prefix: got %v, want a refusal of field gpu", err)
	}
}
