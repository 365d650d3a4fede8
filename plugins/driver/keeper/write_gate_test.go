package keeper

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestWriteGate_BlocksUntilContact(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var gate writeGate
		gate.openUntil(time.Now().Add(time.Second))
		time.Sleep(time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if err := gate.wait(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("wait on an expired gate returned %v, want it to block", err)
		}
		time.AfterFunc(time.Hour, func() { gate.openUntil(time.Now().Add(time.Second)) })
		if err := gate.wait(t.Context()); err != nil {
			t.Fatal(err)
		}
	})
}
