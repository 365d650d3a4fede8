package soak

import (
	"flag"
	"iter"
	"strconv"
	"testing"
	"time"

	"pgregory.net/rapid"
)

var soakDuration = flag.Duration("soak", 0, "soak: additional time to test each property, from a fresh seed")

// defaultSeed is the seed if none is given, so that the same code has the same test result each time.
const defaultSeed = 1

// Seed returns the seed of a test's random choices, and logs it. It is -rapid.seed or
// $RAPID_SEED if given, a fresh one under -soak, and otherwise a constant.
func Seed(t testing.TB) uint64 {
	t.Helper()
	seed, err := strconv.ParseUint(flag.Lookup("rapid.seed").Value.String(), 10, 64)
	if err != nil {
		t.Fatalf("read the flag rapid.seed: %v", err)
	}
	switch {
	case seed != 0:
	case *soakDuration > 0:
		seed = uint64(time.Now().UnixNano())
	default:
		seed = defaultSeed
	}
	t.Logf("RAPID_SEED=%d", seed)
	return seed
}

// Check runs a property in rounds of -rapid.checks cases each, until the cases have had at least minEvents events in
// total and the time of -soak is over. The property returns the number of events in its case. Rounds have consecutive
// seeds, starting at Seed, and rapid reports a failure with the seed that reproduces it. With -short, a fifth of the
// events suffices, because rapid then runs a fifth of its checks.
func Check(t *testing.T, minEvents int, property func(*rapid.T) int) {
	t.Helper()
	if testing.Short() {
		minEvents /= 5
	}
	seedFlag := flag.Lookup("rapid.seed").Value
	originalSeed := seedFlag.String()
	defer func() { _ = seedFlag.Set(originalSeed) }()
	first := Seed(t)
	start := time.Now()
	events := 0
	rounds := 0
	t.Cleanup(func() {
		t.Logf("seed %d: %d events in %d rounds, %s", first, events, rounds, time.Since(start).Round(time.Millisecond))
	})
	for events < minEvents || time.Since(start) < *soakDuration {
		before := events
		if err := seedFlag.Set(strconv.FormatUint(first+uint64(rounds), 10)); err != nil {
			t.Fatalf("set the flag rapid.seed: %v", err)
		}
		rapid.Check(t, func(t *rapid.T) { events += property(t) })
		rounds++
		if events == before {
			t.Fatal("a round of simulations produced no events")
		}
	}
}

// Seeds yields consecutive seeds from Seed, for cases that are too slow for Check. It yields at least minSeeds, and
// continues until the time of -soak is over.
func Seeds(t testing.TB, minSeeds uint64) iter.Seq[uint64] {
	t.Helper()
	first := Seed(t)
	start := time.Now()
	return func(yield func(uint64) bool) {
		for i := uint64(0); i < minSeeds || time.Since(start) < *soakDuration; i++ {
			if !yield(first + i) {
				return
			}
		}
	}
}
