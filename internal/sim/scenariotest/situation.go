package scenariotest

import (
	"fmt"
	"testing"
	"time"
)

// Situation is a scenario on a cluster of one of the sizes that AtScales tries. Tests use Long as the duration of
// long gangs, and Late as the arrival time of the gang under test.
type Situation struct {
	Scenario
	Nodes, GPUs int
	Long, Late  time.Duration
}

// These are the clusters to pass to AtScales. Each is a format string whose argument is half the number of nodes.
const (
	Uniform = `node a { count = %[1]d }; node b { count = %[1]d }`
	Mixed   = `node h { count = %[1]d }; node a {; count = %[1]d; ` + OnA100 + `; }`
)

// AtScales runs a test on clusters of 2, 4 and 10 nodes.
func AtScales(t *testing.T, cluster string, test func(*testing.T, *Situation)) {
	for _, s := range []*Situation{
		{Nodes: 2, Long: 2 * Day, Late: 50 * time.Minute},
		{Nodes: 4, Long: 14 * Day, Late: 3 * time.Hour},
		{Nodes: 10, Long: 5 * Day, Late: 11 * time.Hour},
	} {
		t.Run(fmt.Sprintf("%d nodes", s.Nodes), func(t *testing.T) {
			s.GPUs = 8 * s.Nodes
			s.Block("cluster", cluster, s.Nodes/2)
			test(t, s)
		})
	}
}

// GuaranteeHalves guarantees half of the cluster to "red" and half to "blue". kind says what they are: "tenant" or
// "organization".
func (s *Situation) GuaranteeHalves(kind string) {
	s.Block(kind+" red", "guaranteed = %d", s.GPUs/2)
	s.Block(kind+" blue", "guaranteed = %d", s.GPUs/2)
}
