package keeper

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestDrainOutputs_FollowsAFilterWithinTheLimit(t *testing.T) {
	for name, c := range map[string]struct {
		lines  int
		pause  time.Duration
		closed bool
	}{
		"slow filter":  {10, drainTimeout / 2, true},
		"silent child": {1, 2 * drainTimeout, false},
		"chatty child": {1000, drainTimeout / 2, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			done := make(chan struct{})
			outputs := []*rankOutput{{done: done}, {done: done}}
			go func() {
				defer close(done)
				for range c.lines {
					time.Sleep(c.pause)
					outputs[1].last.Store(new(periodLine))
				}
			}()
			if closed := drainOutputs(outputs, drainLimit); closed != c.closed {
				t.Errorf("%s: closed = %t", name, closed)
			}
			<-done
		})
	}
}
