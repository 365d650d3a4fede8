package sim

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/scheduler"
)

// drawBatches returns a scenario with overlapping batches of clips that are far shorter than their loads.
func drawBatches(rng *rand.Rand) string {
	oneOf := func(choices ...string) string { return choices[rng.IntN(len(choices))] }
	var src strings.Builder
	fmt.Fprintf(&src, "cluster {\n node n { count = %d }\n}\nmodel a { load = \"46s\" }\nmodel b { load = \"20s\" }\n", 1+rng.IntN(4))
	for i := range 6 {
		fmt.Fprintf(&src, "gang g%d {\n at = \"%ds\"\n count = %d\n every = %q\n", i, 20*i+rng.IntN(40), 1+rng.IntN(1+5*i), oneOf("0s", "50ms", "2s"))
		fmt.Fprintf(&src, " tenant = %q\n tier = %q\n reuse = \"any\"\n", oneOf("red", "blue"), oneOf("interactive", "production", "background"))
		fmt.Fprintf(&src, " model = %q\n duration = \"3s\"\n estimate = %q\n", oneOf("a", "a", "b"), oneOf("3s", "3s", "1s", "5s"))
		fmt.Fprintf(&src, " %s\n}\n", oneOf("gpus = 2", "gpus = 2", "gpus = 8", "gpus = 2\n elastic = { \"1\" = \"5s\", \"2\" = \"3s\" }"))
	}
	return src.String()
}

func TestBatches_SameDecisionsWithoutCacheAndAfterRestore(t *testing.T) {
	for seed := range uint64(12) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			src := drawBatches(rand.New(rand.NewPCG(seed, 1)))
			s, err := config.ParseScenario("batches.hcl", []byte(src))
			if err != nil {
				t.Fatalf("%v\n%s", err, src)
			}
			_, checker, err := simulate(s, &shadowedEngine{Engine: scheduler.New(s.EngineRules()), t: t}, Forever)
			if left := checker.Unfinished(); err != nil || len(left) > 0 {
				t.Fatalf("%v; unfinished: %v\n%s", err, left, src)
			}
		})
	}
}
