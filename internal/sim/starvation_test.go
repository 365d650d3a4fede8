package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/scheduler"
)

// block writes an HCL block whose attributes are separated by semicolons.
func block(head, attributes string) string {
	return fmt.Sprintf("%s {\n%s\n}\n", head, strings.ReplaceAll(attributes, ";", "\n"))
}

func nodesBlock(count int) string {
	return block("cluster", block(`node "n"`, fmt.Sprint("count = ", count)))
}

// In each case, a rule that favors other gangs must not keep gang X from starting.
func TestStarvation_BoundsTheWaitOfAGang(t *testing.T) {
	target := block(`tier "production"`, `target_wait = "2m"`)
	flood := block(`gang "f"`, `tenant = "f"; tier = "interactive"; gpus = 8; count = 600; duration = "20s"`)
	for name, c := range map[string]struct {
		source string
		within time.Duration
	}{
		"behind a gang that keeps the head of the queue but has lost a node": {
			nodesBlock(2) + target + block(`gang "long"`, `gpus = 8; duration = "20m"`) + block(`gang "wide"`, `gpus = 16; at = "1s"; duration = "1m"`) +
				block(`gang "s"`, `gpus = 8; count = 200; every = "25s"; at = "10m"; duration = "30s"`) +
				block(`gang "X"`, `gpus = 8; at = "9m"; duration = "30m"`) + block("event", `at = "8m"; kind = "node_down"; node = "n-1"`),
			11 * time.Minute,
		},
		"past target_wait, among gangs that can still meet it": {
			nodesBlock(1) + target + block(`gang "long"`, `gpus = 8; duration = "5m"`) + block(`gang "old"`, `gpus = 8; count = 20; at = "1s"; duration = "10s"`) +
				block(`gang "X"`, `gpus = 8; at = "2s"; duration = "10s"`) + block(`gang "s"`, `gpus = 8; count = 200; every = "29s"; at = "4m"; duration = "30s"`),
			10 * time.Minute,
		},
		"below a flood whose tenant has a quota": {
			nodesBlock(4) + block(`tenant "f"`, "max_gpus = 32") + flood + block(`gang "X"`, `tenant = "b"; gpus = 8; at = "1m"; duration = "1m"`),
			6 * time.Minute,
		},
		"below a steady overload from several tenants": {
			nodesBlock(2) + block(`gang "a"`, `tenant = "a"; tier = "interactive"; gpus = 8; count = 200; every = "29s"; duration = "30s"`) +
				block(`gang "c"`, `tenant = "c"; tier = "interactive"; gpus = 8; count = 200; every = "29s"; duration = "30s"`) +
				block(`gang "X"`, `tenant = "b"; gpus = 8; at = "1m"; duration = "1m"`),
			6 * time.Minute,
		},
		"above wide gangs that pass a flood": {
			nodesBlock(4) + flood + block(`gang "r"`, `tenant = "b"; count = 20; gpus = 32; at = "20m"; duration = "170s"`) +
				block(`gang "X"`, `tenant = "c"; tier = "interactive"; gpus = 8; at = "1501s"; duration = "10s"`),
			4 * time.Minute,
		},
		"above a gang that declares a very slow checkpoint": {
			nodesBlock(1) + block(`gang "b"`, `tier = "background"; gpus = 8; duration = "10h"; `+block("checkpoint", `every = "10s"; cost = "2h"`)) +
				block(`gang "X"`, `tier = "interactive"; gpus = 8; at = "1m"; duration = "10s"`),
			time.Second,
		},
	} {
		t.Run(name, func(t *testing.T) {
			for _, l := range simulateSource(t, c.source, 2*time.Hour) {
				if wait := l.FirstStep - l.Gang.At; l.Gang.ID == "X" && wait > c.within {
					t.Errorf("gang X waited %s, want at most %s", wait, c.within)
				}
			}
		})
	}
}

// Tenant a's gangs are always fresh enough to meet target_wait, and tenant b's never are.
func TestTargetWait_KeepsFairSharesBesideAHeavyTenant(t *testing.T) {
	source := nodesBlock(10) + block(`tier "production"`, `target_wait = "2m"`) + block(`tenant "h"`, "max_gpus = 64") +
		block(`gang "h"`, `tenant = "h"; gpus = 64; count = 3; duration = "5h"`) + block(`gang "b"`, `tenant = "b"; gpus = 8; count = 500; duration = "30s"`) +
		block(`gang "a"`, `tenant = "a"; gpus = 8; count = 720; every = "10s"; duration = "30s"`)
	held := make(map[string]float64)
	for _, l := range simulateSource(t, source, 2*time.Hour) {
		held[l.Gang.Spec.Tenant] += l.Held
	}
	if held["b"] < 0.95*held["a"] {
		t.Errorf("GPU-seconds by tenant: %v; want b to have at least 95 %% of a's", held)
	}
}

// Tenant b's gangs are wider and shorter, so its own GPUs are always the first to be freed.
func TestFairShare_HoldsAgainstAFloodOfNarrowGangs(t *testing.T) {
	for _, nodes := range []int{4, 8} {
		source := nodesBlock(nodes) + block(`tenant "b"`, "weight = 3") +
			block(`gang "long"`, `tenant = "a"; gpus = 1; count = 1000; every = "2ms"; duration = "60s"`) +
			block(`gang "short"`, `tenant = "a"; gpus = 1; count = 1000; at = "1ms"; every = "2ms"; duration = "30s"`) +
			block(`gang "b"`, `tenant = "b"; gpus = 4; count = 2000; at = "58s"; duration = "15s"`)
		held := make(map[string]float64)
		for _, l := range simulateSource(t, source, 30*time.Minute) {
			held[l.Gang.Spec.Tenant] += l.Held
		}
		if held["b"] < 2*held["a"] {
			t.Errorf("GPU-seconds by tenant on %d nodes: %v; want b, with three times the weight, to have at least twice a's", nodes, held)
		}
	}
}

func simulateSource(t *testing.T, source string, until time.Duration) []Life {
	t.Helper()
	s, err := config.ParseScenario("case.hcl", []byte(source))
	if err != nil {
		t.Fatal(err)
	}
	lives, err := Run(s, scheduler.New(s.EngineRules()), Options{Until: until, Brief: true}, func(Record) error { return nil })
	if err != nil {
		t.Fatal(err)
	}
	return lives
}
