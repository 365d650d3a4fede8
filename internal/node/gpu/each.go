package gpu

import "time"

// each asks n GPUs side by side, and returns the answers that came within the
// limit, by number. A call that NVML does not return from is left behind, and
// holds up no other.
func each[T any](n int, limit time.Duration, ask func(i int) T) map[int]T {
	type answer struct {
		i     int
		value T
	}
	answers := make(chan answer, n)
	for i := range n {
		go func() { answers <- answer{i, ask(i)} }()
	}
	timeout := time.NewTimer(limit)
	defer timeout.Stop()
	got := make(map[int]T, n)
	for len(got) < n {
		select {
		case a := <-answers:
			got[a.i] = a.value
		case <-timeout.C:
			return got
		}
	}
	return got
}
