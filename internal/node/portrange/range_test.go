package portrange

import (
	"errors"
	"net"
	"strings"
	"sync"
	"testing"
)

func TestParse(t *testing.T) {
	for text, want := range map[string]Range{"": {}, "61000-61099": {61000, 61099}, "1024-65535": {1024, 65535}} {
		if got, err := Parse(text); got != want || err != nil {
			t.Errorf("%q: got %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"61000", "61000-61000", "61099-61000", "80-2000", "61000-65536", "61000:61099", "-5-2000"} {
		if _, err := Parse(text); err == nil || !strings.Contains(err.Error(), "port_range") {
			t.Errorf("%q: got %v", text, err)
		}
	}
}

// The ranges of these tests are above the ephemeral ports, which other tests use.
func TestRange_ConcurrentLanesGetDifferentPorts(t *testing.T) {
	for _, r := range []Range{{}, {64100, 64108}} {
		var lanes sync.WaitGroup
		var taken sync.Map
		for range 8 {
			lanes.Go(func() {
				got, err := r.Reserve(t.Context())
				if err != nil {
					t.Error(err)
					return
				}
				t.Cleanup(func() { got.Close() })
				if _, twice := taken.LoadOrStore(got.Port, true); twice || !r.IsZero() && (!r.Contains(got.Port) || got.Port == r.ProbePort()) {
					t.Errorf("%v: got port %d; twice: %t", r, got.Port, twice)
				}
			})
		}
		lanes.Wait()
	}
}

func TestRange_Exhausted(t *testing.T) {
	r := Range{64110, 64112}
	reserved, err := r.Reserve(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	l, err := r.Listen(t.Context(), net.ListenConfig{}, "127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	_, errListen := r.Listen(t.Context(), net.ListenConfig{}, "127.0.0.1")
	_, errReserve := r.Reserve(t.Context())
	for _, err := range []error{errListen, errReserve} {
		if !errors.Is(err, ErrExhausted) || !strings.Contains(err.Error(), "port_range 64110-64112") {
			t.Errorf("with one port reserved and one in use: %v", err)
		}
	}
	reserved.Close()
	again, err := r.Reserve(t.Context())
	if err != nil || again.Port != reserved.Port {
		t.Fatalf("after releasing %d: %v, %v", reserved.Port, again, err)
	}
	again.Close()
}
