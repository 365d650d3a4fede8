package armada

import (
	"bufio"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

const pool = "gpu"

// clusterLabel has the same value on every node. Armada places a gang on nodes that agree in the gang's uniformity
// label. Gangs that require no domain use clusterLabel for that, so they can run anywhere.
const clusterLabel = "gangd.io/cluster"

func levelLabel(level string) string { return "gangd.io/" + level }

const gpuLabel = "gangd.io/gpu"

// WriteCluster writes the ClusterSpec: the nodes, with their domains as labels. Node events are omitted, because
// Armada's simulator does not support them.
func WriteCluster(out io.Writer, s *config.Scenario) error {
	w := bufio.NewWriter(out)
	fmt.Fprintf(w, "name: \"gangd\"\nclusters:\n  - name: \"gangd\"\n    pool: %q\n    nodeTemplates:\n", pool)
	for start := 0; start < len(s.Nodes); {
		node := s.Nodes[start]
		end := start + 1
		for end < len(s.Nodes) && sameTemplate(node, s.Nodes[end]) {
			end++
		}
		fmt.Fprintf(w, "      - number: %d\n        labels:\n          %q: \"gangd\"\n", end-start, clusterLabel)
		for i, level := range s.Rules.Levels {
			fmt.Fprintf(w, "          %q: %q\n", levelLabel(level), strings.Join(node.Domains[:i+1], "."))
		}
		fmt.Fprintf(w, "          %q: %q\n        totalResources:\n          resources:\n", gpuLabel, node.GPUs[0].Model)
		writeResources(w, len(node.GPUs), "            ")
		start = end
	}
	return w.Flush()
}

func sameTemplate(a, b cluster.Spec) bool {
	return slices.Equal(a.Domains, b.Domains) && len(a.GPUs) == len(b.GPUs) && a.GPUs[0].Model == b.GPUs[0].Model
}

// writeResources writes the resources of a node or a job. It assigns one core and 1 GiB to each GPU, so that CPU and
// memory never run out before GPUs.
func writeResources(w io.Writer, gpus int, indent string) {
	fmt.Fprintf(w, "%[1]scpu: \"%[2]d\"\n%[1]smemory: \"%[2]dGi\"\n%[1]snvidia.com/gpu: \"%[2]d\"\n", indent, gpus)
}

// WriteWorkload writes the WorkloadSpec: a queue for each tenant, with one template for each gang and one job for
// each member. Run times are exactly those of the scenario, without a random tail. Elastic gangs have their preferred
// size. Models, checkpoints and member exits are omitted.
func WriteWorkload(out io.Writer, s *config.Scenario, seed uint64) error {
	w := bufio.NewWriter(out)
	queues := make(map[string][]*config.ScenarioGang)
	for i := range s.Gangs {
		g := &s.Gangs[i]
		queues[g.Spec.Tenant] = append(queues[g.Spec.Tenant], g)
	}
	largestNodeGPUs := 0
	for _, n := range s.Nodes {
		largestNodeGPUs = max(largestNodeGPUs, len(n.GPUs))
	}
	// Avoid a seed of 0, for which Armada seeds from the clock.
	fmt.Fprintf(w, "name: \"gangd\"\nrandomSeed: %d\nqueues:\n", max(seed&(1<<62-1), 1))
	for _, tenant := range slices.Sorted(maps.Keys(queues)) {
		fmt.Fprintf(w, "  - name: %q\n    weight: %g\n    jobTemplates:\n", tenant, tenantWeight(s, tenant))
		for _, g := range queues[tenant] {
			writeTemplate(w, g, largestNodeGPUs, s.Rules)
		}
	}
	return w.Flush()
}

func tenantWeight(s *config.Scenario, tenant string) float64 {
	at := slices.IndexFunc(s.Rules.Tenants, func(t scheduler.Tenant) bool { return t.Name == tenant })
	if at < 0 || s.Rules.Tenants[at].Weight == 0 {
		return 1
	}
	return s.Rules.Tenants[at].Weight
}

func writeTemplate(w io.Writer, g *config.ScenarioGang, largestNodeGPUs int, rules scheduler.Config) {
	perNode := max(g.Spec.PerNode(largestNodeGPUs), 1)
	members := g.Spec.GPUs / perNode
	fmt.Fprintf(w, "      - id: %q\n        number: %d\n        jobSet: %q\n        priorityClassName: %q\n", g.ID, members, g.ID, g.Spec.Tier)
	if members > 1 {
		uniform := clusterLabel
		if level := rules.RequiredLevel(g.Spec); slices.Contains(rules.Levels, level) {
			uniform = levelLabel(level)
		}
		fmt.Fprintf(w, "        gangCardinality: %d\n        gangNodeUniformityLabel: %q\n", members, uniform)
	}
	fmt.Fprintf(w, "        requirements:\n")
	if g.Spec.GPU != "" {
		fmt.Fprintf(w, "          nodeSelector:\n            %q: %q\n", gpuLabel, g.Spec.GPU)
	}
	fmt.Fprintf(w, "          resourceRequirements:\n            requests:\n")
	writeResources(w, perNode, "              ")
	fmt.Fprintf(w, "        earliestSubmitTime: %q\n        runtimeDistribution:\n          minimum: %q\n", seconds(g.At), seconds(g.Duration))
}

func seconds(d time.Duration) string { return strconv.FormatFloat(d.Seconds(), 'f', -1, 64) + "s" }

// WriteConfig writes the matching scheduling configuration: tiers as priority classes, and the labels for gang
// uniformity. Armada lets every higher class preempt, so a class is marked preemptible if any tier may preempt it.
func WriteConfig(out io.Writer, s *config.Scenario) error {
	w := bufio.NewWriter(out)
	fmt.Fprintf(w, "priorityClasses:\n")
	for _, t := range s.Rules.Tiers {
		preemptible := slices.ContainsFunc(s.Rules.Tiers, func(o scheduler.Tier) bool { return slices.Contains(o.Preempts, t.Name) })
		fmt.Fprintf(w, "  %q:\n    priority: %d\n    preemptible: %t\n", t.Name, t.Priority, preemptible)
	}
	fmt.Fprintf(w, "defaultPriorityClassName: %q\nindexedNodeLabels:\n  - %q\n  - %q\n", config.DefaultTier, clusterLabel, gpuLabel)
	for _, level := range s.Rules.Levels {
		fmt.Fprintf(w, "  - %q\n", levelLabel(level))
	}
	fmt.Fprint(w, resources)
	return w.Flush()
}

// resources is the configuration of the resources that Armada counts. It also lifts Armada's scheduling rate limits.
var resources = func() string {
	var b strings.Builder
	for _, list := range []string{"supportedResourceTypes", "indexedResources"} {
		fmt.Fprintf(&b, "%s:\n", list)
		for _, r := range [][2]string{{"cpu", "1"}, {"memory", "1Mi"}, {"nvidia.com/gpu", "1"}} {
			fmt.Fprintf(&b, "  - name: %q\n    resolution: %q\n", r[0], r[1])
		}
	}
	fmt.Fprintf(&b, "dominantResourceFairnessResourcesToConsider:\n  - \"nvidia.com/gpu\"\n")
	for _, limit := range []string{"maximumSchedulingRate", "maximumPerQueueSchedulingRate"} {
		fmt.Fprintf(&b, "%s: \"+inf\"\n", limit)
	}
	for _, limit := range []string{"maximumSchedulingBurst", "maximumPerQueueSchedulingBurst"} {
		fmt.Fprintf(&b, "%s: %d\n", limit, int64(math.MaxInt64))
	}
	return b.String()
}()
