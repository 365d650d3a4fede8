package agent

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	consulapi "github.com/hashicorp/consul/api"
)

// measureRawWrites writes records of the usual size directly to Consul, ten a second. It delivers their latencies
// after the duration.
func (b *loadBench) measureRawWrites(duration time.Duration) <-chan latencies {
	out := make(chan latencies, 1)
	client, err := consulapi.NewClient(&consulapi.Config{Address: b.consul.Addr})
	if err != nil {
		b.t.Fatal(err)
	}
	go func() {
		var took latencies
		results := make(chan time.Duration, 100)
		inFlight := 0
		tick := time.NewTicker(100 * time.Millisecond)
		defer tick.Stop()
		for until := time.Now().Add(duration); time.Now().Before(until) || inFlight > 0; {
			select {
			case now := <-tick.C: // without waiting for earlier writes, as with submissions
				if inFlight < cap(results) && now.Before(until) {
					inFlight++
					go func() {
						started := time.Now()
						_, err := client.KV().Put(&consulapi.KVPair{Key: "raw", Value: bytes.Repeat([]byte("x"), 300)}, nil)
						if err != nil {
							b.t.Log("a raw write failed:", err)
						}
						results <- time.Since(started)
					}()
				}
			case t := <-results:
				inFlight--
				took = append(took, t)
			}
		}
		out <- took
	}()
	return out
}

// latencies holds the samples of one measurement.
type latencies []time.Duration

func (l latencies) quantile(share float64) time.Duration {
	if len(l) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(l))
	return sorted[int(share*float64(len(sorted)-1))]
}

func (l latencies) String() string {
	round := func(d time.Duration) time.Duration { return d.Round(100 * time.Microsecond) }
	return fmt.Sprintf("p50 %s, p99 %s, max %s", round(l.quantile(0.5)), round(l.quantile(0.99)), round(l.quantile(1)))
}

func (l latencies) ratio(raw latencies) string {
	if raw.quantile(0.5) == 0 {
		return ""
	}
	of := func(share float64) float64 { return float64(l.quantile(share)) / float64(raw.quantile(share)) }
	return fmt.Sprintf(" (%.1f, %.1f, %.1f raw writes)", of(0.5), of(0.99), of(1))
}
