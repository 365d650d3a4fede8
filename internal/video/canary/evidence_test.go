package canary

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
)

// The first case is Fisher's lady tasting tea. The others follow from counting the arrangements.
func TestChanceOfExcess(t *testing.T) {
	for _, c := range []struct {
		candidate, current Tally
		want               float64
	}{
		{Tally{4, 3}, Tally{4, 1}, 17.0 / 70},
		{Tally{3, 3}, Tally{7, 0}, 1.0 / 120},
		{Tally{5, 0}, Tally{5, 5}, 1},
		{Tally{100_000, 0}, Tally{100_000, 50_000}, 1},
	} {
		if got := chanceOfExcess(c.candidate, c.current); math.Abs(got-c.want) > 1e-6 {
			t.Errorf("chanceOfExcess(%v, %v) = %v, want %v", c.candidate, c.current, got, c.want)
		}
	}
}

// videosUntilHalt simulates a rollout at 50% with many tenants and nodes, in which a fifth of the requests are bad. It
// returns the number of the candidate's videos until the halt, or 0.
func videosUntilHalt(seed uint64, videos int, currentFaults, candidateFaults float64) int {
	random := rand.New(rand.NewPCG(seed, 0))
	var e Evidence
	for n := 1; n <= videos; n++ {
		e.AddCurrent(random.Float64() < 0.2 || random.Float64() < currentFaults)
		bad := random.Float64() < 0.2
		switch {
		case !bad && random.Float64() >= candidateFaults:
			e.AddSuccess()
		case bad || random.Float64() < currentFaults: // faulty on both versions
		default:
			e.AddRegression(fmt.Sprint(random.IntN(10)), []string{fmt.Sprint(random.IntN(10))})
			if e.Broken() {
				return n
			}
		}
	}
	return 0
}

func TestBroken_EquallyUnreliableVersionsDoNotHalt(t *testing.T) {
	for _, faults := range []float64{0.01, 0.05, 0.2} {
		for seed := range uint64(100) {
			if n := videosUntilHalt(seed, 1000, faults, faults); n != 0 {
				t.Errorf("with %v of the renders faulty, seed %d halted after %d videos", faults, seed, n)
			}
		}
	}
}

func TestBroken_WorseCandidateHalts(t *testing.T) {
	for faults, within := range map[float64]int{1: 40, 0.5: 500} {
		longest := 0
		for seed := range uint64(100) {
			n := videosUntilHalt(seed, within, 0, faults)
			if n == 0 {
				t.Fatalf("with %v of the renders faulty, seed %d did not halt within %d videos", faults, seed, within)
			}
			longest = max(longest, n)
		}
		t.Logf("with %v of the renders faulty, the halt took at most %d videos", faults, longest)
	}
}

func TestBroken_ManySmallTenantsDoNotHideALargeOne(t *testing.T) {
	var e Evidence
	for i := range 2 * maxSources {
		e.AddRegression(fmt.Sprint(i), nil)
	}
	for range 100 {
		e.AddRegression("large", nil)
	}
	if name, count := e.ByTenant.largest(); name != "large" || count < 100 || len(e.ByTenant) > maxSources {
		t.Errorf("the largest of %d tenants is %q with %d regressions, want large with at least 100", len(e.ByTenant), name, count)
	}
}
