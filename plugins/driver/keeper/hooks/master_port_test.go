package hooks

import (
	"errors"
	"testing"

	"github.com/gangd/gangd/internal/node/portrange"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/lane"
)

func TestReserveMasterPort_LanesShareTheRange(t *testing.T) {
	d := new(launch.RunDraft)
	d.Lane = lane.Config{Node: lane.Node{Ports: portrange.Range{First: 64130, Last: 64132}}}
	a := new(MasterPort)
	b := new(MasterPort)
	c := new(MasterPort)
	reserve := func(h *MasterPort) uint32 {
		t.Helper()
		if err := h.PrepareRun(t.Context(), d); err != nil {
			t.Fatal(err)
		}
		held := h.reservation
		t.Cleanup(func() { held.Close() })
		return d.MasterPort
	}
	first, second := reserve(a), reserve(a)
	if other := reserve(b); second == first || other != first {
		t.Errorf("two runs in one lane got %d and %d, and then another lane %d", first, second, other)
	}
	if third := reserve(a); third != second {
		t.Errorf("with no other port free, the lane got %d instead of its own %d", third, second)
	}
	if err := c.PrepareRun(t.Context(), d); !errors.Is(err, portrange.ErrExhausted) {
		t.Errorf("a third lane got %v, want ErrExhausted", err)
	}
}
