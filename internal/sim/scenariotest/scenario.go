package scenariotest

import (
	"fmt"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/scheduler"
)

// Durations of long gangs.
const (
	Day  = 24 * time.Hour
	Week = 7 * Day
)

// The scheduler's documented times at default settings. They repeat its constants, so that a change fails a test.
const (
	// Grace is the time that every victim gets to save.
	Grace = 10 * time.Second
	// Review is the interval at which reclaims and moves are considered.
	Review = 5 * time.Minute
	// MaxWait is the longest wait for a victim's protection and save together.
	MaxWait = 15 * time.Minute
	// Reviewed is ample time for a review to complete a reclaim or a move.
	Reviewed = 30 * time.Minute
)

// Attributes of gangs and nodes.
const (
	Interactive = `tier = "interactive"`
	Background  = `tier = "background"`
	NoEstimate  = `estimate = "none"`
	Pinned      = `preemptible = false`
	OnH100      = `gpu = "H100-80GB"`
	OnA100      = `gpu = "A100-80GB"`
	AllMemory   = `memory = "512GiB"`
)

var (
	// Saves gives a gang checkpoints that cost almost nothing, and a minimum run of 15 minutes.
	Saves = Checkpoint(20*time.Minute, 4*time.Second, 20*time.Second)
	// SavesIn30s gives a gang the checkpoints of a typical training job.
	SavesIn30s = Checkpoint(30*time.Minute, 30*time.Second, time.Minute)
)

// Series makes a gang the first of several, which are named NAME-0, NAME-1 and so on.
func Series(count int, every time.Duration) string {
	return fmt.Sprintf("count = %d; every = %q", count, every)
}

// Checkpoint gives a gang periodic checkpoints.
func Checkpoint(every, cost, restore time.Duration) string {
	return fmt.Sprintf("checkpoint {; every = %q; cost = %q; restore = %q; }", every, cost, restore)
}

// Estimate makes a gang state a run time other than its true one.
func Estimate(d time.Duration) string { return fmt.Sprintf("estimate = %q", d) }

// Scenario builds a scenario file. A semicolon stands for a line break.
type Scenario struct {
	strings.Builder
	// Policy switches rules off, as the baselines do.
	Policy scheduler.Policy
}

// OnNodes returns a scenario with 8-GPU nodes, which are named n-0, n-1 and so on.
func OnNodes(count int, more ...string) *Scenario {
	s := new(Scenario)
	s.Block("cluster", "node n {; count = %d; %s; }", count, strings.Join(more, ";"))
	return s
}

// OnOneH100Node returns a scenario with one H100 node and some A100 nodes.
func OnOneH100Node(a100Nodes int) *Scenario {
	s := new(Scenario)
	s.Block("cluster", "node h { count = 1 }; node a {; count = %d; %s; }", a100Nodes, OnA100)
	return s
}

// Block adds any block.
func (s *Scenario) Block(header, format string, args ...any) {
	body := fmt.Sprintf(format, args...)
	fmt.Fprintf(s, "%s {\n%s\n}\n", header, strings.ReplaceAll(body, ";", "\n"))
}

// Gang adds a gang, which is in the production tier and states its true duration unless more says otherwise.
func (s *Scenario) Gang(name, tenant string, gpus int, at, duration time.Duration, more ...string) {
	s.Block("gang "+name, "tenant = %q; gpus = %d; at = %q; duration = %q; %s", tenant, gpus, at, duration, strings.Join(more, ";"))
}

// Stream adds a series of one-GPU gangs that keeps about gpus of them running until the given time. Each runs for the
// duration each.
func (s *Scenario) Stream(tenant string, gpus int, each, until time.Duration, more ...string) {
	every := each / time.Duration(gpus)
	s.Gang("stream", tenant, 1, 0, each, append(more, Series(int(until/every), every))...)
}

// Drafts adds a series of interactive gangs named draft, each of 8 GPUs and 30 seconds.
func (s *Scenario) Drafts(count int, from, every time.Duration) {
	s.Gang("draft", "app", 8, from, 30*time.Second, Interactive, Series(count, every))
}

// Outage takes the given nodes down for a period.
func (s *Scenario) Outage(from, to time.Duration, nodes ...string) {
	for _, node := range nodes {
		s.Block("event", `at = %q; kind = "node_down"; node = %q`, from, node)
		s.Block("event", `at = %q; kind = "node_up"; node = %q`, to, node)
	}
}
