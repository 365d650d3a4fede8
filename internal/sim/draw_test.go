package sim

import (
	"fmt"
	"slices"
	"strings"

	"pgregory.net/rapid"
)

// scenarioGenerator writes the HCL of a random scenario. It uses every feature of the format, on a cluster small
// enough for gangs to compete.
type scenarioGenerator struct {
	*rapid.T
	text   strings.Builder
	levels []string
	nodes  []string // names
	blocks int
	tiers  []string
}

// drawScenario draws a cluster, a workload and a set of failures. Every failure is eventually repaired.
func drawScenario(t *rapid.T) string {
	gen := &scenarioGenerator{T: t, tiers: []string{"interactive", "production", "background"}}
	gen.cluster()
	gen.rules()
	for i := range gen.number("gangs", 1, 8) {
		gen.gang(fmt.Sprint("g", i))
	}
	for i := range gen.number("troubles", 0, 8) {
		gen.failure(i)
	}
	return gen.text.String()
}

func (gen *scenarioGenerator) add(format string, args ...any) {
	fmt.Fprintf(&gen.text, format+"\n", args...)
}

func (gen *scenarioGenerator) number(label string, low, high int) int {
	return rapid.IntRange(low, high).Draw(gen.T, label)
}

func (gen *scenarioGenerator) chance(label string, percent int) bool {
	return gen.number(label, 1, 100) <= percent
}

// pick draws one of the choices.
func pick[V any](gen *scenarioGenerator, label string, choices ...V) V {
	return rapid.SampledFrom(choices).Draw(gen.T, label)
}

func (gen *scenarioGenerator) cluster() {
	gen.levels = pick(gen, "levels", []string{"spine", "leaf"}, []string{"spine", "leaf"}, []string{"leaf"}, []string{"region", "spine", "leaf"})
	quoted := make([]string, len(gen.levels))
	for i, l := range gen.levels {
		quoted[i] = fmt.Sprintf("%q", l)
	}
	gen.add("cluster {")
	if len(gen.levels) > 1 || gen.chance("levels told", 50) {
		gen.add(" levels = [%s]", strings.Join(quoted, ", "))
	}
	for gen.blocks == 0 || gen.blocks < 3 && gen.chance("another block", 30) {
		gen.nodeBlock(string(rune('n' + gen.blocks)))
		gen.blocks++
	}
	gen.add("}")
}

func (gen *scenarioGenerator) nodeBlock(name string) {
	gen.add(" node %q {", name)
	if count := gen.number("nodes", 0, 6); count > 0 {
		gen.add(" count = %d", count)
		for i := range count {
			gen.nodes = append(gen.nodes, fmt.Sprintf("%s-%d", name, i))
		}
	} else {
		gen.nodes = append(gen.nodes, name)
	}
	switch pick(gen, "where", "fanout", "fanout", "at", "") {
	case "fanout":
		parts := fmt.Sprintf("leaf = %d", gen.number("leaf", 1, 3))
		if len(gen.levels) > 1 {
			parts += ", spine = 2"
		}
		if len(gen.levels) > 2 {
			parts += ", region = 1"
		}
		gen.add(" fanout = { %s }", parts)
	case "at":
		gen.add(" at = { leaf = \"n-l%d\" }", gen.number("leaf", 0, 1))
	}
	switch kind := pick(gen, "kind", "", "", "islands", "small", "other"); kind {
	case "islands":
		gen.add(" nvlink = [[0, 1, 2, 3], [4, 5, 6, 7]]")
	case "small":
		gen.add(" gpus = %d\n nvlink = [[1, 0], [2]]", gen.number("gpus", 3, 8))
	case "other":
		gen.add(" gpus = 4\n gpu = \"L40S-48GB\"\n gpu_memory = \"48GiB\"")
	}
	if gen.chance("spot", 60) {
		gen.add(" spot = true")
	}
	if gen.chance("warm", 20) {
		gen.add(" warm = [\"wan\"]")
	}
	gen.add(" }")
}

func (gen *scenarioGenerator) rules() {
	if gen.chance("parking", 30) {
		gen.add("parking { models = %d }", gen.number("parked models", 1, 2))
	}
	gen.add("model \"ltx\" {\n load = \"20s\"\n min_warm = %d\n}", gen.number("min_warm", 0, 2))
	gen.add("model \"wan\" {\n load = \"%ds\"\n speed = { \"L40S-48GB\" = 0.3 }\n}", gen.number("load", 0, 30))
	gen.add("tier \"production\" {\n target_wait = \"30s\"\n protected = \"%ds\"\n}", gen.number("protected", 0, 5))
	gen.add("tier \"background\" {\n min_share = %g\n}", pick(gen, "min_share", 0, 0.05, 0.3))
	if gen.chance("own tier", 30) {
		gen.tiers = append(gen.tiers, "own")
		gen.add("tier \"own\" {\n priority = %d\n grace = \"%ds\"\n min_share = %g", gen.number("priority", 50, 350), gen.number("grace", 0, 20), pick(gen, "min_share", 0, 0.2))
		gen.add(" preempts = [%s]\n}", pick(gen, "preempts", "", `"background"`, `"background", "production"`, `"interactive"`))
	}
	for _, tenant := range []string{"a", "b"} {
		gen.add("tenant %q {\n weight = %g\n guaranteed = %d", tenant, pick(gen, "weight", 0.5, 1, 3), pick(gen, "guaranteed", 0, 0, 8, 16))
		if gen.chance("capped", 30) {
			gen.add(" max_gpus = %d", gen.number("max_gpus", 1, 24))
		}
		gen.add("}")
	}
	gen.add("fairness {\n half_life = \"%dm\"\n preemption_plans_per_minute = %d\n}", gen.number("half_life", 0, 2), gen.number("plans", 0, 2))
}

func (gen *scenarioGenerator) gang(name string) {
	perNode := pick(gen, "per_node", 1, 2, 3, 4, 8)
	members := gen.number("members", 1, 4)
	explicit := gen.chance("per node told", 80)
	gen.add("gang %q {\n count = %d\n at = \"%ds\"\n every = \"%ds\"\n gpus = %d", name, gen.number("count", 1, 3), gen.number("at", 0, 60), gen.number("every", 0, 9), perNode*members)
	if explicit {
		gen.add(" gpus_per_node = %d", perNode)
	}
	gen.add(" duration = \"%dms\"", gen.number("duration", 0, 90_000))
	gen.add(" tier = %q\n tenant = %q", pick(gen, "tier", gen.tiers...), pick(gen, "tenant", "a", "b", "c"))
	if gen.chance("elastic", 25) {
		if explicit {
			gen.elastic(perNode, members)
		} else {
			gen.elastic(perNode*members, 1)
		}
	}
	if gen.chance("estimate", 20) {
		gen.add(" estimate = \"%ds\"", gen.number("guess", 0, 90))
	}
	if gen.chance("model", 60) {
		gen.add(" model = %q", pick(gen, "weights", "wan", "ltx"))
	}
	if gen.chance("GPU model", 15) {
		gen.add(" gpu = %q", pick(gen, "gpu", "H100-80GB", "L40S-48GB"))
	}
	if gen.chance("memory", 15) {
		gen.add(" gpu_memory = \"%dGiB\"", pick(gen, "gpu_memory", 40, 60))
	}
	if gen.chance("saves", 60) {
		gen.add(" checkpoint {\n every = \"%ds\"\n cost = \"%ds\"\n restore = \"%ds\"\n}", gen.number("period", 0, 20), gen.number("cost", 0, 12), gen.number("restore", 0, 9))
		if gen.chance("uploads", 40) {
			gen.add(" checkpoint_size = \"%dGiB\"", gen.number("checkpoint_size", 1, 10))
		}
	}
	if gen.chance("max_run", 20) {
		gen.add(" max_run = \"%ds\"", gen.number("limit", 1, 90))
	}
	if gen.chance("exit", 20) {
		last := 0 // if the nodes determine the number of members, only member 0 is sure to exist
		if explicit {
			last = members - 1
		}
		gen.add(" exit {\n member = %d\n after = \"%ds\"\n retryable = %t\n}", gen.number("member", 0, last), gen.number("after", 0, 60), gen.chance("retryable", 70))
	}
	gen.topology(explicit && members%2 == 0)
	gen.add(" infra_retries = %d\n preemptible = %t\n}", gen.number("retries", 0, 3), gen.chance("preemptible", 80))
}

// elastic draws elastic sizes: fewer members, part of one member, or more members than preferred.
func (gen *scenarioGenerator) elastic(perNode, members int) {
	sizes := map[int]bool{perNode * members: true}
	for range gen.number("sizes", 1, 3) {
		sizes[pick(gen, "size", 1, perNode, 2*perNode, (members+1)*perNode)] = true
	}
	var table []string
	for gpus := range 64 {
		if sizes[gpus] && (gpus < perNode || gpus%perNode == 0) {
			table = append(table, fmt.Sprintf("%q = \"%ds\"", fmt.Sprint(gpus), gen.number("run", 20, 200)))
		}
	}
	gen.add(" elastic = { %s }", strings.Join(table, ", "))
}

func (gen *scenarioGenerator) topology(even bool) {
	if !gen.chance("topology", 40) {
		return
	}
	gen.add(" topology {")
	if gen.chance("require", 60) {
		gen.add(" require = %q", pick(gen, "level", gen.levels...))
	}
	if gen.chance("prefer", 40) {
		gen.add(" prefer = %q", pick(gen, "level", gen.levels...))
	}
	if even && gen.chance("segment", 50) {
		gen.add(" segment = 2")
	}
	gen.add(" }")
}

// failure draws a failure and its repair.
func (gen *scenarioGenerator) failure(i int) {
	undo := map[string]string{"node_down": "node_up", "gpu_bad": "gpu_ok", "drain": "undrain", "spot_notice": "node_up", "slow": "slow"}
	kind := pick(gen, "kind", "node_down", "gpu_bad", "drain", "spot_notice", "slow", "cancel")
	at := gen.number("begins", 0, 150)
	lasts := gen.number("lasts", 0, 60)
	where := fmt.Sprintf("node = %q", pick(gen, "node", gen.nodes...))
	failureAttributes := ""
	repairAttributes := ""
	switch kind {
	case "cancel":
		gen.add("gang \"c%d\" {\n gpus = %d\n duration = \"60s\"\n at = \"%ds\"\n tier = %q\n}", i, pick(gen, "gpus", 1, 8, 16), at, pick(gen, "tier", gen.tiers...))
		gen.add("event {\n at = \"%ds\"\n kind = \"cancel\"\n gang = \"c%d\"\n}", max(0, at+lasts-5), i)
		return
	case "gpu_bad":
		failureAttributes = fmt.Sprintf("gpu = %d", gen.number("gpu", 0, 2))
		repairAttributes = failureAttributes
	case "spot_notice":
		failureAttributes = fmt.Sprintf("notice = \"%ds\"", gen.number("notice", 0, 30))
	case "slow":
		failureAttributes = fmt.Sprintf("factor = %g", rapid.Float64Range(0.5, 4).Draw(gen.T, "factor"))
		repairAttributes = "factor = 1"
	}
	gen.add("event {\n at = \"%ds\"\n kind = %q\n %s\n %s\n}", at, kind, where, failureAttributes)
	for _, end := range slices.Compact([]int{at + lasts, 300}) {
		gen.add("event {\n at = \"%ds\"\n kind = %q\n %s\n %s\n}", end, undo[kind], where, repairAttributes)
	}
}
