package link

import (
	"runtime"
	"sync/atomic"
	"testing"
)

// Without the turnstile, a goroutine that yields would get its next turn only after the whole burst.
func TestTurnstile_LetsOtherWorkInterleaveWithABurst(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	const burst = 100 * turnstileWidth
	gate := newTurnstile()
	arrived := make(chan struct{})
	var passed atomic.Int64
	for range burst {
		go func() {
			<-arrived
			gate.pass()
			passed.Add(1)
		}()
	}
	close(arrived)
	turns := 0
	for ; passed.Load() < burst; turns++ {
		runtime.Gosched()
	}
	if turns < 25 {
		t.Errorf("other work got %d turns during the burst, want about 100", turns)
	}
}
