package check

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
)

// Kind is a kind of test.
type Kind string

// Kinds of tests. Each value is also passed to the check program as its param "test".
const (
	// NodeTest verifies and times each GPU of a node, and their all-reduce.
	NodeTest Kind = "node"
	// SaveTest saves checkpoints until it is canceled. A ResumeTest gang follows it immediately.
	SaveTest   Kind = "save"
	ResumeTest Kind = "resume"
	// PairTest connects two nodes, and measures an all-reduce over their GPUs.
	PairTest Kind = "pair"
)

// maxRuns is how often a test may run. A slow measurement is repeated once before it is reported.
const maxRuns = 2

// Test is a gang to run.
type Test struct {
	Kind        Kind
	Nodes       []string
	Model       string
	GPUsPerNode int
}

// Outcome is how a test's gang ended.
type Outcome struct {
	// Gang is empty if the gang was refused.
	Gang string
	// Failure is nil if the test succeeded.
	Failure *Failure
	// Result is the gang's artifact.
	Result []byte
}

var programError = regexp.MustCompile(`(?s)\bcheck_([a-z_]+): (.*)`)

// GangFailure parses the reason why a gang failed. If the program failed, the reason contains its error class.
func GangFailure(id, why string) *Failure {
	if m := programError.FindStringSubmatch(why); m != nil {
		return &Failure{Test: m[1], Message: m[2]}
	}
	return &Failure{Test: testGang, Message: fmt.Sprintf("gang %s failed: %s", id, why)}
}

// Plan is a check in progress. Call Next and record the outcome of each test, until there are no more.
type Plan struct {
	nodes   []*Node
	byName  map[string]*Node
	skipped []Skipped
	pairs   []*Pair
	pairsOf map[*Node][]*Pair
}

// NewPlan takes ownership of the nodes. They need distinct names, and should be in topology order,
// because neighbors are paired.
func NewPlan(nodes []*Node, skipped []Skipped) *Plan {
	p := &Plan{nodes: nodes, skipped: skipped, byName: make(map[string]*Node), pairsOf: make(map[*Node][]*Pair)}
	for _, n := range nodes {
		p.byName[n.Name] = n
	}
	return p
}

// Next returns tests that can run at the same time: no two share a node.
func (p *Plan) Next() []Test {
	p.classify()
	var tests []Test
	for _, n := range p.nodes {
		if kind := n.nextTest(); kind != "" {
			tests = append(tests, Test{Kind: kind, Nodes: []string{n.Name}, Model: n.Model, GPUsPerNode: len(n.GPUs)})
		}
	}
	if len(tests) > 0 {
		return tests
	}
	busy := make(map[*Node]bool)
	for _, group := range p.groups() {
		for _, ends := range p.wantedPairs(group) {
			if a, b := ends[0], ends[1]; !busy[a] && !busy[b] {
				busy[a] = true
				busy[b] = true
				tests = append(tests, Test{Kind: PairTest, Nodes: []string{a.Name, b.Name}, Model: a.Model, GPUsPerNode: min(len(a.GPUs), len(b.GPUs))})
			}
		}
	}
	return tests
}

func (n *Node) nextTest() Kind {
	slow := n.Compute() == Slow || n.AllReduce != nil && n.AllReduce.Status == Slow
	switch {
	case n.runs == 0, n.runs < maxRuns && n.passedOwnTests() && slow:
		return NodeTest
	case n.Failure == nil && !n.checkpointTried:
		return SaveTest
	}
	return ""
}

// passedOwnTests reports whether the node's own tests gave correct results. Only then does a pair's failure point to
// the network.
func (n *Node) passedOwnTests() bool {
	return n.Failure == nil && n.Compute() != Failed && (n.AllReduce == nil || n.AllReduce.Failure == nil)
}

// result is the program's artifact.
type result struct {
	Device    string            `json:"device"`
	Versions  map[string]string `json:"versions"`
	GPUs      []GPU             `json:"gpus"`
	AllReduce *AllReduce        `json:"all_reduce"`
}

// decode returns the result of a test's gang. It returns a Failure if the gang failed, or if complete rejects the result.
func (o Outcome) decode(complete func(result) bool) (r result, _ *Failure) {
	if o.Failure != nil {
		return r, o.Failure
	}
	if err := json.Unmarshal(o.Result, &r); err != nil || !complete(r) {
		return r, &Failure{Test: testTemplate, Message: fmt.Sprintf("gang %s returned an unexpected result", o.Gang)}
	}
	return r, nil
}

// Record records the outcome of a test from Next, or of the ResumeTest that followed a SaveTest.
func (p *Plan) Record(t Test, o Outcome) {
	n := p.byName[t.Nodes[0]]
	gangs := &n.Gangs
	switch t.Kind {
	case NodeTest:
		n.record(o)
	case SaveTest:
		n.checkpointTried = true
		n.Checkpoint = Step{statusOf(o.Failure), o.Failure}
	case ResumeTest:
		n.Resume = Step{statusOf(o.Failure), o.Failure}
	case PairTest:
		pair := p.ensurePair(n, p.byName[t.Nodes[1]])
		pair.record(o)
		gangs = &pair.Gangs
	}
	if o.Gang != "" {
		*gangs = append(*gangs, o.Gang)
	}
}

func statusOf(f *Failure) Status {
	switch {
	case f == nil:
		return OK
	case f.Test == TestNotRun:
		return ""
	}
	return Failed
}

// record keeps the better measurement of a repeated test, and every failure.
func (n *Node) record(o Outcome) {
	n.runs++
	r, failure := o.decode(n.isCompleteResult)
	if failure != nil {
		if n.runs == 1 || failure.Test != TestNotRun {
			n.Failure = failure
		}
		if failure.Test == TestBlobStore {
			n.BlobStore = Failed
		}
		return
	}
	n.Device = r.Device
	n.Versions = r.Versions
	n.BlobStore = OK
	for _, got := range r.GPUs {
		g := &n.GPUs[n.gpuPosition(got.UUID)]
		got.Index = g.Index
		got.TFLOPS = max(got.TFLOPS, g.TFLOPS)
		got.Status = statusOf(got.Failure)
		*g = got
	}
	if r.AllReduce != nil {
		n.AllReduce = betterAllReduce(n.AllReduce, r.AllReduce)
	}
}

func (n *Node) gpuPosition(uuid string) int {
	return slices.IndexFunc(n.GPUs, func(g GPU) bool { return g.UUID == uuid })
}

// isCompleteResult reports whether a result has a verdict on each of the node's GPUs, and on no other GPU.
func (n *Node) isCompleteResult(r result) bool {
	return len(r.GPUs) == len(n.GPUs) && !slices.ContainsFunc(n.GPUs, func(want GPU) bool {
		return !slices.ContainsFunc(r.GPUs, func(g GPU) bool { return g.UUID == want.UUID && (g.Failure != nil || g.TFLOPS > 0) })
	})
}

// betterAllReduce chooses between an all-reduce's earlier result, which may be nil, and its repetition, whose Status
// it sets. It keeps the earlier result if the repetition did not run, or succeeded with less bandwidth.
func betterAllReduce(old, repeat *AllReduce) *AllReduce {
	repeat.Status = statusOf(repeat.Failure)
	if old != nil && (repeat.Status == "" || repeat.Status == OK && old.GBPerSecond > repeat.GBPerSecond) {
		return old
	}
	return repeat
}

// groupBy partitions items by key, and keeps their order.
func groupBy[T any, K comparable](items []T, key func(T) K) (groups [][]T) {
	index := make(map[K]int)
	for _, item := range items {
		k := key(item)
		if _, seen := index[k]; !seen {
			index[k] = len(groups)
			groups = append(groups, nil)
		}
		groups[index[k]] = append(groups[index[k]], item)
	}
	return groups
}
