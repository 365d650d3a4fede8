package retry

import (
	"context"
	"errors"
	"testing"
	"time"
)

func TestExponential_DoublesUpToLimit(t *testing.T) {
	for range 100 {
		exact := Exponential(time.Second, 5*time.Second)
		jittered := Jittered(time.Second, 5*time.Second)
		for _, seconds := range []time.Duration{1, 2, 4, 5, 5} {
			want := seconds * time.Second
			if got := exact.NextBackOff(); got != want {
				t.Fatalf("delay = %s, want %s", got, want)
			}
			if got := jittered.NextBackOff(); got < want/2 || got > want {
				t.Fatalf("jittered delay = %s, want %s to %s", got, want/2, want)
			}
		}
	}
}

func TestSleep_ReturnsWhenContextEnds(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := Sleep(ctx, time.Hour); !errors.Is(err, context.Canceled) {
		t.Errorf("Sleep = %v, want context.Canceled", err)
	}
}
