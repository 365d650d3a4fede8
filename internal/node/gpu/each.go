package gpu

import "time"

// queryAll calls query(i) concurrently for each of n GPUs. It returns the results that arrive within timeLimit, keyed
// by i. A call that hangs in NVML is abandoned, and does not delay the others.
func queryAll[T any](n int, timeLimit time.Duration, query func(i int) T) map[int]T {
	type answer struct {
		i     int
		value T
	}
	results := make(chan answer, n)
	for i := range n {
		go func() { results <- answer{i, query(i)} }()
	}
	timeout := time.NewTimer(timeLimit)
	defer timeout.Stop()
	got := make(map[int]T, n)
	for len(got) < n {
		select {
		case a := <-results:
			got[a.i] = a.value
		case <-timeout.C:
			return got
		}
	}
	return got
}
