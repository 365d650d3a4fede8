package scenariotest

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/scheduler"
)

// Day and Week are units for the durations of long gangs.
const (
	Day  = 24 * time.Hour
	Week = 7 * Day
)

// These are the scheduler's documented times at default settings. They duplicate the scheduler's constants on
// purpose, so that changing one of those fails a test.
const (
	// Grace is the time that every preempted gang gets to save a checkpoint.
	Grace = 10 * time.Second
	// Review is the interval at which the scheduler considers reclaiming GPUs and moving gangs.
	Review = 5 * time.Minute
	// MaxWait is the longest that a gang waits for the gang that it preempts, including that gang's protected time
	// and its save.
	MaxWait = 15 * time.Minute
	// Reviewed is ample time for the scheduler to complete a reclaim or a move.
	Reviewed = 30 * time.Minute
)

// These are HCL attributes to pass to Gang, Stream or OnNodes.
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
	// Saves is a checkpoint block that costs almost nothing. It results in a minimum run time of 15 minutes.
	Saves = Checkpoint(20*time.Minute, 4*time.Second, 20*time.Second)
	// SavesIn30s is the checkpoint block of a typical training job.
	SavesIn30s = Checkpoint(30*time.Minute, 30*time.Second, time.Minute)
)

// Series returns the attributes that repeat a gang count times, at the interval every. The gangs are named NAME-0,
// NAME-1 and so on.
func Series(count int, every time.Duration) string {
	return fmt.Sprintf("count = %d; every = %q", count, every)
}

// Checkpoint returns a gang's block for periodic checkpoints.
func Checkpoint(every, cost, restore time.Duration) string {
	return fmt.Sprintf("checkpoint {; every = %q; cost = %q; restore = %q; }", every, cost, restore)
}

// Learned returns the attributes of a gang whose owner gives no estimate, and for which d has been learned.
func Learned(d time.Duration) string { return fmt.Sprintf("%s; learned_estimate = %q", NoEstimate, d) }

// Estimate returns the attribute with which a gang states a run time other than its true one.
func Estimate(d time.Duration) string { return fmt.Sprintf("estimate = %q", d) }

// Scenario builds a scenario file. In the HCL passed to its methods, a semicolon stands for a line break.
type Scenario struct {
	strings.Builder
	// Policy disables scheduling rules, as the baseline policies of package report do.
	Policy scheduler.Policy
}

// OnNodes returns a scenario with 8-GPU nodes, which are named n-0, n-1 and so on.
func OnNodes(count int, attributes ...string) *Scenario {
	s := new(Scenario)
	s.Block("cluster", "node n {; count = %d; %s; }", count, strings.Join(attributes, ";"))
	return s
}

// OnOneH100Node returns a scenario with one H100 node and some A100 nodes.
func OnOneH100Node(a100Nodes int) *Scenario {
	s := new(Scenario)
	s.Block("cluster", "node h { count = 1 }; node a {; count = %d; %s; }", a100Nodes, OnA100)
	return s
}

// Block adds an HCL block with the given header and formatted body.
func (s *Scenario) Block(header, format string, args ...any) {
	body := fmt.Sprintf(format, args...)
	fmt.Fprintf(s, "%s {\n%s\n}\n", header, strings.ReplaceAll(body, ";", "\n"))
}

// Gang adds a gang. Unless attributes say otherwise, the gang is in the production tier and its estimate is its true duration.
func (s *Scenario) Gang(name, tenant string, gpus int, at, duration time.Duration, attributes ...string) {
	s.Block("gang "+name, "tenant = %q; gpus = %d; at = %q; duration = %q; %s", tenant, gpus, at, duration, strings.Join(attributes, ";"))
}

// Stream adds a series of one-GPU gangs that each run for duration. They arrive often enough to keep about gpus GPUs
// busy, up to the time until.
func (s *Scenario) Stream(tenant string, gpus int, duration, until time.Duration, attributes ...string) {
	every := duration / time.Duration(gpus)
	s.Gang("stream", tenant, 1, 0, duration, append(attributes, Series(int(until/every), every))...)
}

// Drafts adds a series of interactive gangs named draft, each of 8 GPUs and 30 seconds.
func (s *Scenario) Drafts(count int, from, every time.Duration) {
	s.Gang("draft", "app", 8, from, 30*time.Second, Interactive, Series(count, every))
}

// Reserve adds a window that reserves nodes for a tenant. It is planned at the time planned.
func (s *Scenario) Reserve(tenant string, planned, from, until time.Duration, nodes ...string) {
	quoted := make([]string, len(nodes))
	for i, node := range nodes {
		quoted[i] = strconv.Quote(node)
	}
	s.Block("maintenance for-"+tenant, "tenants = [%q]; at = %q; from = %q; until = %q; nodes = [%s]", tenant, planned, from, until, strings.Join(quoted, ", "))
}

// Outage takes the given nodes down for a period.
func (s *Scenario) Outage(from, to time.Duration, nodes ...string) {
	for _, node := range nodes {
		s.Block("event", `at = %q; kind = "node_down"; node = %q`, from, node)
		s.Block("event", `at = %q; kind = "node_up"; node = %q`, to, node)
	}
}
