package check

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Report returns the result of the check. The caller sets the time and the version.
func (p *Plan) Report() Report {
	p.classify()
	var found []Finding
	for _, s := range p.skipped {
		if s.Fails {
			found = append(found, Finding{Test: testSkipped, Nodes: []string{s.Node}, Problem: "not checked: " + s.Reason})
		}
	}
	for _, n := range p.nodes {
		found = append(found, n.findings()...)
	}
	for _, group := range p.groups() {
		found = append(found, p.networkFindings(group)...)
	}
	pairs := []*Pair{}
	for _, n := range p.nodes {
		pairs = append(pairs, slices.DeleteFunc(slices.Clone(p.pairsOf[n]), func(pair *Pair) bool { return pair.ends[0] != n })...)
	}
	return Report{
		Passed: len(found) == 0, Findings: mergeFindings(found), Notes: p.notes(pairs),
		Skipped: p.skipped, Nodes: p.nodes, Pairs: pairs,
	}
}

// mergeFindings joins the findings that differ only in their nodes, and adds the remedies.
func mergeFindings(found []Finding) []Finding {
	merged := []Finding{}
	for _, same := range groupBy(found, func(f Finding) [2]string { return [2]string{f.Test, f.Problem} }) {
		f := Finding{Test: same[0].Test, Problem: same[0].Problem, Remedy: cmp.Or(remedies[same[0].Test], remedies[testGang])}
		for _, one := range same {
			f.Nodes = append(f.Nodes, one.Nodes...)
			f.GPUs = append(f.GPUs, one.GPUs...)
		}
		f.Nodes = slices.Compact(f.Nodes)
		if len(f.GPUs) == 1 {
			f.Remedy = strings.ReplaceAll(f.Remedy, "UUID", f.GPUs[0])
		}
		merged = append(merged, f)
	}
	return merged
}

func (n *Node) findings() (found []Finding) {
	add := func(prefix string, f *Failure) {
		if f == nil {
			return
		}
		if f.Test == TestNotRun {
			prefix = "not checked: "
		}
		found = append(found, Finding{Test: f.Test, Nodes: []string{n.Name}, Problem: prefix + f.Message})
	}
	add("", n.Failure)
	found = append(found, n.failedGPUs()...)
	found = append(found, n.slowGPUs()...)
	if a := n.AllReduce; a != nil {
		add("all-reduce within the node failed: ", a.Failure)
		if a.Status == Slow {
			add("all-reduce within the node is slow: ", &Failure{testSlowAllReduce, a.shortfall()})
		}
	}
	add("cannot save a checkpoint: ", n.Checkpoint.Failure)
	add("cannot resume from a checkpoint: ", n.Resume.Failure)
	return found
}

func (n *Node) gpusWith(status Status) []GPU {
	return slices.DeleteFunc(slices.Clone(n.GPUs), func(g GPU) bool { return g.Status != status })
}

// gpuFinding returns a finding whose problem text starts by naming the affected GPUs.
func (n *Node) gpuFinding(gpus []GPU, test, problem string) Finding {
	f := Finding{Test: test, Nodes: []string{n.Name}}
	var indexes []string
	for _, g := range gpus {
		f.GPUs = append(f.GPUs, g.UUID)
		indexes = append(indexes, strconv.Itoa(g.Index))
	}
	switch len(gpus) {
	case 1:
		f.Problem = fmt.Sprintf("GPU %d (%s) %s", gpus[0].Index, gpus[0].UUID, problem)
	case len(n.GPUs):
		f.Problem = "every GPU " + problem
	default:
		f.Problem = fmt.Sprintf("each of GPUs %s %s", strings.Join(indexes, ", "), problem)
	}
	return f
}

func (n *Node) failedGPUs() (found []Finding) {
	for _, same := range groupBy(n.gpusWith(Failed), func(g GPU) Failure { return *g.Failure }) {
		f := same[0].Failure
		found = append(found, n.gpuFinding(same, f.Test, fmt.Sprintf("failed the %s test: %s", f.Test, f.Message)))
	}
	return found
}

func (n *Node) slowGPUs() []Finding {
	slow := n.gpusWith(Slow)
	if len(slow) == 0 {
		return nil
	}
	best := slices.MaxFunc(slow, func(a, b GPU) int { return cmp.Compare(a.TFLOPS, b.TFLOPS) })
	problem := fmt.Sprintf("is slow: at most %s TFLOPS, where others reach %s", Figure(best.TFLOPS), Figure(best.Reference))
	return []Finding{n.gpuFinding(slow, testSlowGPU, problem)}
}

func (a *AllReduce) shortfall() string {
	return fmt.Sprintf("%s GB/s, where others reach %s", Figure(a.GBPerSecond), Figure(a.Reference))
}

// describe returns the failed test and the problem text for a pair that failed or was slow.
func (pair *Pair) describe(partners string) (test, problem string) {
	switch {
	case pair.Status == Slow:
		return testSlowNetwork, fmt.Sprintf("slow all-reduce with %s: %s", partners, pair.shortfall())
	case pair.Failure.Test == testConnect:
		return testConnect, fmt.Sprintf("cannot reach %s: %s", partners, pair.Failure.Message)
	case pair.Failure.Test == testAllReduce:
		test = testNetwork
	}
	return cmp.Or(test, pair.Failure.Test), fmt.Sprintf("all-reduce with %s failed: %s", partners, pair.Failure.Message)
}

// networkFindings returns the findings about a group's network. It also sets Node.Network wherever the pairs are conclusive.
func (p *Plan) networkFindings(group []*Node) (found []Finding) {
	var unclear []string
	var example *Pair
	for _, n := range group {
		pairs := p.pairsOf[n]
		firstBad := slices.IndexFunc(pairs, (*Pair).isBad)
		switch evidence := p.incriminatingPairs(n); {
		case p.isProven(n):
			n.Network = OK
			found = append(found, p.pathFindings(n)...)
		case len(evidence) > 0:
			n.Network = evidence[0].Status
			found = append(found, faultyNodeFinding(n, evidence))
		case firstBad >= 0:
			unclear = append(unclear, n.Name)
			example = cmp.Or(example, pairs[firstBad])
		case len(pairs) > 0:
			found = append(found, Finding{Test: TestNotRun, Nodes: []string{n.Name}, Problem: "network not checked: " + pairs[0].Failure.Message})
		}
	}
	if example != nil {
		test, problem := example.describe("each other")
		hint := "No pair of them works, so they probably share the cause"
		if len(unclear) <= 2 {
			hint = "It takes a third node to tell which one is at fault"
		}
		found = append(found, Finding{Test: test, Nodes: unclear, Problem: problem + ". " + hint})
	}
	return found
}

func faultyNodeFinding(n *Node, evidence []*Pair) Finding {
	var partners []string
	for _, pair := range evidence {
		partners = append(partners, pair.partner(n).Name)
	}
	slices.Sort(partners)
	test, problem := evidence[0].describe(strings.Join(partners, " or "))
	return Finding{Test: test, Nodes: []string{n.Name}, Problem: problem + ". Its partners work with other nodes"}
}

// pathFindings returns the findings that blame the network path between two nodes. It covers the bad pairs that start
// at the proven node n and end at another proven node.
func (p *Plan) pathFindings(n *Node) (found []Finding) {
	for _, pair := range p.pairsOf[n] {
		if pair.ends[0] == n && pair.isBad() && p.isProven(pair.ends[1]) {
			test, problem := pair.describe("each other")
			found = append(found, Finding{Test: test, Nodes: pair.Nodes[:], Problem: problem + ". Both work with other nodes, so suspect the path between them"})
		}
	}
	return found
}

func (p *Plan) notes(pairs []*Pair) (notes []string) {
	if slices.ContainsFunc(p.nodes, func(n *Node) bool { return n.Device == deviceCPU }) {
		notes = append(notes, "The GPUs are simulated, so the tests ran on the CPU with gloo.")
	}
	for _, group := range p.groups() {
		if len(group) == 1 {
			notes = append(notes, fmt.Sprintf("The network of %s was not checked: that needs a second working node with its GPU model and datacenter.", group[0].Name))
		}
	}
	overTCP := 0
	for _, pair := range pairs {
		if pair.Status == OK && pair.Reference == 0 {
			notes = append(notes, fmt.Sprintf("No pair is comparable to %s and %s, so compare their bandwidth with your network's.", pair.Nodes[0], pair.Nodes[1]))
		}
		if pair.Network == "Socket" {
			overTCP++
		}
	}
	if overTCP > 0 {
		notes = append(notes, fmt.Sprintf("NCCL used TCP, not RDMA, in %d of %d pairs. If the nodes have RDMA adapters, "+
			"check that the template's user can open /dev/infiniband, and that libibverbs is installed.", overTCP, len(pairs)))
	}
	for _, name := range []string{"driver", "cuda", "nccl", "torch"} {
		if found := Versions(p.nodes, name); len(found) > 1 {
			notes = append(notes, fmt.Sprintf("The nodes differ in their %s version: %s.", name, strings.Join(found, ", ")))
		}
	}
	return notes
}

// Versions returns the distinct versions of a component, such as "driver", on the nodes.
func Versions(nodes []*Node, name string) []string {
	found := make(map[string]bool)
	for _, n := range nodes {
		if v := n.Versions[name]; v != "" {
			found[v] = true
		}
	}
	return slices.Sorted(maps.Keys(found))
}
