package e2e

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

var frameworksPort = flag.Int("frameworks.port", 7600, "first of the 200 ports of TestFrameworks' cluster")

// TestFrameworks runs programs that save on their own schedule and expect a persistent checkpoint directory: the
// examples in jobspecs/training, and shell scripts. The cases run concurrently and share three preemptions. The first
// two preemptions move all gangs to the other two of the four nodes. After the third, they resume on the same nodes.
func TestFrameworks(t *testing.T) {
	waitInQueue(t)
	python := torchPython(t)
	c := startCluster(t, clusterOptions{basePort: *frameworksPort, clients: 4, vars: map[string]string{"nodes_per_leaf": "2", "protected": "1s"}})
	e := c.trainingExamples(python)
	c.registerShellTemplate("urgent", "exec sleep 3600", "")
	nodes := nodePairs{active: []string{"client-0", "client-1"}, spare: []string{"client-2", "client-3"}}
	c.setEligible(nodes.spare, false)

	cases := concurrentCases{cluster: c, t: t}
	defer cases.wait()
	cases.start("Lightning", e.testLightning)
	cases.start("Trainer", e.testTrainer)
	cases.start("default layout", trainingCase.testKeepsItsDirectory)
	cases.start("merged layout", trainingCase.testMergesDirectories)
	cases.start("shared file system", trainingCase.testSharedFileSystem)
	if !*everything { // with -everything, the examples need these GPUs
		cases.start("between two files", interruptedSaveCase("torn", "put model", "done-{rank}.pt", gang.Declared))
		cases.start("a node lags", interruptedSaveCase("lags", "[ $RANK = 1 ] || { put model; put optim; put done; }", "", gang.Inferred, gang.Assumed))
	}
	cases.preempt(func() { nodes.preemptAndSwap(c) })
	cases.start("distributed checkpoint", func(c trainingCase) { // TestPyTorch resumes it on the same nodes
		c.requireResumes(c.testFinetune("direct", 2, "fsdp", "dcp", "merged"), onOtherNodes)
	})
	cases.preempt(func() { nodes.preemptAndSwap(c) })
	cases.preempt(func() { c.cancel(c.preemptAll()) })
	cases.start("step_timeout", trainingCase.testStopsWhenSilent)
	cases.start("nothing saved", trainingCase.testWarnsOfNoSaves)
}

// concurrentCases are subtests that share preemptions.
type concurrentCases struct {
	cluster *testCluster
	t       *testing.T
	running sync.WaitGroup
	cases   []preemptionChannels
}

// preemptionChannels connect a case to the test. The case closes request when it ends, and the
// test closes done when no more preemptions will follow.
type preemptionChannels struct{ request, done chan struct{} }

func (cs *concurrentCases) start(name string, run func(trainingCase)) {
	p := preemptionChannels{make(chan struct{}, 1), make(chan struct{}, 1)}
	cs.cases = append(cs.cases, p)
	cs.running.Go(func() {
		defer close(p.request) // also if the case fails or is filtered out
		cs.t.Run(name, func(t *testing.T) {
			run(trainingCase{cs.cluster.with(t), func() {
				p.request <- struct{}{}
				if _, ok := <-p.done; !ok {
					t.Fatal("the preemption did not happen")
				}
			}})
		})
	})
}

// preempt waits until every case has requested a preemption or ended. It calls do if any case has requested one.
func (cs *concurrentCases) preempt(do func()) {
	var waiting []preemptionChannels
	for _, p := range cs.cases {
		if _, ok := <-p.request; ok {
			waiting = append(waiting, p)
		}
	}
	if len(waiting) > 0 {
		do()
	}
	for _, p := range waiting {
		p.done <- struct{}{}
	}
}

func (cs *concurrentCases) wait() {
	for _, p := range cs.cases {
		close(p.done)
	}
	cs.running.Wait()
}

// nodePairs names the two nodes that are eligible for gangs, and the two that are not.
type nodePairs struct{ active, spare []string }

// preemptAndSwap preempts all gangs, and lets them resume on the spare nodes. It first waits until the old lanes'
// directories are gone: all nodes share this machine's disk, so a stale path would otherwise still work.
func (p *nodePairs) preemptAndSwap(c *testCluster) {
	var directories []string
	for _, node := range p.active {
		found, err := filepath.Glob(filepath.Join(c.dir, node, "data/alloc/[^.]*"))
		must(c.t, err)
		if len(found) == 0 {
			c.t.Fatalf("%s has no allocation directories", node)
		}
		directories = append(directories, found...)
	}
	urgent := c.preemptAll()
	c.eventually(trainingTimeout, "the lanes' directories are removed", func() string {
		must(c.t, c.nomad.System().GarbageCollect())
		for _, dir := range directories {
			if _, err := os.Stat(dir); err == nil {
				return dir + " still exists"
			}
		}
		return ""
	})
	p.active, p.spare = p.spare, p.active
	c.setEligible(p.spare, false)
	c.setEligible(p.active, true)
	c.run("gangd", "cancel", string(urgent))
}

// preemptAll starts a gang that takes all GPUs of two nodes, and waits until it runs.
func (c *testCluster) preemptAll() gang.ID {
	urgent := c.submitTraining("urgent", 16, "interactive", "")
	c.awaitState(urgent, trainingTimeout, gang.Running)
	return urgent
}

// setEligible sets the nodes' scheduling eligibility in Nomad, and waits until gangd has seen it.
func (c *testCluster) setEligible(names []string, eligible bool) {
	for _, name := range names {
		_, err := c.nomad.Nodes().ToggleEligibility(c.nomadNode(name).ID, eligible, nil)
		must(c.t, err)
	}
	c.eventually(waitTimeout, "gangd sees the nodes' eligibility", func() string {
		for _, n := range c.nodes() {
			if slices.Contains(names, n.Name) && (n.State == client.NodeIneligible) == eligible {
				return fmt.Sprintf("%s is %s", n.Name, n.State)
			}
		}
		return ""
	})
}

// keptNodes is how many of its two nodes a gang gets back after a preemption.
type keptNodes int

const (
	onOtherNodes keptNodes = 0
	onSameNodes  keptNodes = 2
)

// requireResumes checks that the gang never failed, and where it resumed after each preemption.
func (c trainingCase) requireResumes(s ganginfo.Status, places ...keptNodes) {
	c.t.Helper()
	if len(s.Attempts) != len(places)+1 {
		c.t.Fatalf("want %d attempts: %+v", len(places)+1, s.Attempts)
	}
	for i, want := range places {
		a := s.Attempts[i]
		if a.Cause != "preempted" || len(a.Members) != 2 {
			c.t.Errorf("attempt %d was not preempted on two nodes: %+v", a.N, a)
		}
		var kept keptNodes
		for _, next := range s.Attempts[i+1].Members {
			if slices.ContainsFunc(a.Members, func(m gang.AttemptMember) bool { return m.Node == next.Node }) {
				kept++
			}
		}
		if kept != want {
			c.t.Errorf("attempts %d and %d have %d nodes in common, want %d", a.N, a.N+1, kept, want)
		}
	}
}

// logs returns what the ranks have printed so far, in all attempts.
func (c trainingCase) logs(s ganginfo.Status) string {
	c.t.Helper()
	api, err := client.New(client.Config{Address: c.gangdURL})
	must(c.t, err)
	var all strings.Builder
	for attempt := 1; attempt <= s.Attempt; attempt++ {
		for line, err := range api.Logs(context.Background(), string(s.ID), client.LogQuery{Attempt: attempt}, false) {
			must(c.t, err)
			fmt.Fprintln(&all, line.Text)
		}
	}
	return all.String()
}
