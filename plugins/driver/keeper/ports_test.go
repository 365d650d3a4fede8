package keeper

import (
	"errors"
	"testing"

	"github.com/gangd/gangd/internal/node/portrange"
	"github.com/gangd/gangd/plugins/driver/lane"
)

func TestReserveMasterPort_LanesShareTheRange(t *testing.T) {
	cfg := lane.Config{Node: lane.Node{Ports: portrange.Range{First: 64130, Last: 64132}}}
	a, b, c := &ranks{cfg: cfg}, &ranks{cfg: cfg}, &ranks{cfg: cfg}
	reserve := func(r *ranks) uint32 {
		t.Helper()
		port, err := r.reserveMasterPort(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		held := r.masterPort.Load()
		t.Cleanup(func() { held.Close() })
		return port
	}
	first, second := reserve(a), reserve(a)
	if other := reserve(b); second == first || other != first {
		t.Errorf("two runs in one lane got %d and %d, and then another lane %d", first, second, other)
	}
	if third := reserve(a); third != second {
		t.Errorf("with no other port free, the lane got %d instead of its own %d", third, second)
	}
	if _, err := c.reserveMasterPort(t.Context()); !errors.Is(err, portrange.ErrExhausted) {
		t.Errorf("a third lane: %v", err)
	}
}
