package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// scenario is a subtest that runs a few gangs. It begins and ends with an idle cluster.
type scenario struct {
	name string
	run  func(*testCluster)
}

// readyTimeout is long enough for 32 runners to start on a small machine.
const readyTimeout = 30 * time.Second

// waitTimeout limits the waits for anything that has no guaranteed latency.
const waitTimeout = time.Minute

// scenarioSubtests returns a subtest for each scenario, limited to the given number of nodes.
func scenarioSubtests(nodes int, all ...scenario) (subtests []subtest) {
	for _, s := range all {
		subtests = append(subtests, subtest{name: s.name, nodes: nodes, run: func(t *testing.T, c *testCluster) {
			t.Cleanup(c.cancelAll)
			s.run(c)
			c.awaitIdle(waitTimeout)
		}})
	}
	return subtests
}

// with returns a copy of the cluster that reports to a subtest.
func (c *testCluster) with(t *testing.T) *testCluster {
	sub := *c
	sub.t = t
	return &sub
}

// cancelAll cancels all gangs if the test has failed, so that they do not affect the next test.
func (c *testCluster) cancelAll() {
	if !c.t.Failed() {
		return
	}
	var all struct{ Gangs []ganginfo.Status }
	must(c.t, c.get("/v1/gangs", &all))
	for _, g := range all.Gangs {
		if !g.State.Terminal() {
			c.t.Logf("left by the failed test: %s is %s (attempt %d): %s%s", g.ID, g.State, g.Attempt, g.Why, g.Reason)
			c.cancel(g.ID)
		}
	}
	c.awaitIdle(waitTimeout)
}

var placementScenarios = []scenario{
	{"a gang of 16 lands inside one leaf, on exactly the GPUs of its record", (*testCluster).testPlacesInOneLeaf},
	{"a gang of 2 x 4 has the same GPU indexes on both nodes, beside single GPUs", (*testCluster).testAlignsGPUIndexes},
	{"every rank gets torchrun's variables", (*testCluster).testSetsTorchrunVariables},
	{"a gang that does not fit whole starts no member", (*testCluster).testStartsAllOrNothing},
	{"two gangs that want all GPUs at once run one after the other", (*testCluster).testSerializesFullClusterGangs},
}

// These are HCL params of the reference runner, for up to 16 ranks. smallParams sets only the video's size. A run
// with briefParams ends soon, and one with longParams has to be cancelled.
const (
	smallParams = "width = 64\nheight = 64\nframes = 16\nclips = 2\n"
	briefParams = smallParams + "steps = 5\n"
	longParams  = smallParams + "steps = 1000\nstep_ms = 300\n"
)

// hasRun reports whether the current attempt has started. A short one may end between two polls.
func hasRun(s ganginfo.Status) bool {
	return s.State == gang.Running || s.State == gang.Finishing || s.State == gang.Succeeded
}

// slowFirstAttempt returns a param that makes each step of attempt 1 after the given one take 3 s longer. A test on a
// busy machine can then interrupt that attempt before it ends.
func slowFirstAttempt(step int) string {
	return fmt.Sprintf("\nslow = { all = true, step = %d, attempt = 1, ms = 3000 }\n", step)
}

// pacedParams returns the params of a run of ten steps, each of which takes at least the given time.
func pacedParams(step time.Duration) string {
	return fmt.Sprintf("%ssteps = 10\nstep_ms = %d\n", smallParams, step.Milliseconds())
}

// for32Ranks adapts params to 32 ranks.
func for32Ranks(params string) string {
	return strings.Replace(params, "frames = 16", "frames = 32", 1)
}

// shape returns the HCL attributes gpus and gpus_per_node of a gang, followed by any further lines.
func shape(gpus, perNode int, extraLines ...string) string {
	return fmt.Sprintf("gpus = %d\ngpus_per_node = %d\n%s", gpus, perNode, strings.Join(extraLines, "\n"))
}

const inOneLeaf = "topology {\n require = \"leaf\"\n}"

// withTemplate changes the template of a gang file.
func withTemplate(name, file string) string {
	return strings.Replace(file, `template = "ddim"`, fmt.Sprintf("template = %q", name), 1)
}

// registerVariant registers a variant of the reference template under another name. args are its runner's flags, and
// replace holds pairs of old and new text. The variant has no run_as, so that it can use the test's files, or name
// its own user.
func (c *testCluster) registerVariant(name string, args []string, replace ...string) {
	c.t.Helper()
	src, err := os.ReadFile(filepath.Join(c.root, "jobspecs/ddim/ddim.nomad.hcl"))
	must(c.t, err)
	text := string(src)
	for pair := range slices.Chunk(append([]string{`run_as    = "service"`, "", `job "ddim"`, fmt.Sprintf("job %q", name)}, replace...), 2) {
		if strings.Count(text, pair[0]) != 1 {
			c.t.Fatalf("the reference template does not have %q once", pair[0])
		}
		text = strings.Replace(text, pair[0], pair[1], 1)
	}
	file := filepath.Join(c.dir, name+".nomad.hcl")
	must(c.t, os.WriteFile(file, []byte(text), 0o644))
	flags, err := json.Marshal(args)
	must(c.t, err)
	c.run("nomad", "job", "run", "-var", "args="+string(flags), file)
}

func (c *testCluster) testPlacesInOneLeaf() {
	id := c.submit(gangFile("leaf", shape(16, 8), longParams))
	s := c.awaitState(id, waitTimeout, gang.Running)
	if len(s.Members) != 2 || len(c.leaves(s)) != 1 {
		c.t.Errorf("got %d members in the leaves %v, want 2 in one leaf", len(s.Members), c.leaves(s))
	}
	c.requireRecordedGPUs(s)
	c.run("gangd", "cancel", string(id))
	c.t.Logf("from accepted to started: %d ms", s.Times.Started-s.Accepted)
}

// leaves returns the leaves in which a gang has members.
func (c *testCluster) leaves(s ganginfo.Status) []string {
	var out []string
	for _, m := range s.Members {
		if leaf := strings.Join(c.nodeByID(m.Node).Domains, "/"); !slices.Contains(out, leaf) {
			out = append(out, leaf)
		}
	}
	return out
}

func (c *testCluster) nodeByID(node string) client.NodeStatus {
	c.t.Helper()
	nodes := c.nodes()
	i := slices.IndexFunc(nodes, func(n client.NodeStatus) bool { return n.ID == node })
	if i < 0 {
		c.t.Fatalf("gangd does not list node %s", node)
	}
	return nodes[i]
}

// requireRecordedGPUs requires that the runners see exactly the GPUs in the gang's record.
func (c *testCluster) requireRecordedGPUs(s ganginfo.Status) {
	c.t.Helper()
	ranks := c.ranks(s)
	if len(ranks) != s.Members.GPUs() {
		c.t.Fatalf("%d runners are running, want %d", len(ranks), s.Members.GPUs())
	}
	for i, m := range s.Lanes {
		var uuids []string
		for _, g := range c.nodeByID(m.Node).GPUs {
			if slices.Contains(m.GPUs, g.Index) {
				uuids = append(uuids, g.UUID)
			}
		}
		if !slices.Equal(uuids, m.UUIDs) {
			c.t.Errorf("GPUs %v of %s are %v, the record of lane %s has %v", m.GPUs, m.NodeName, uuids, m.Lane, m.UUIDs)
		}
		for local, p := range ranks[s.Members[:i].GPUs():s.Members[:i+1].GPUs()] {
			c.requireEnv(p, map[string]string{
				"GANGD_LANE": string(m.Lane), "NVIDIA_VISIBLE_DEVICES": strings.Join(m.UUIDs, ","),
				"LOCAL_RANK": fmt.Sprint(local), "LOCAL_WORLD_SIZE": fmt.Sprint(len(m.GPUs)),
			})
		}
	}
}

func (c *testCluster) requireEnv(p process, want map[string]string) {
	c.t.Helper()
	for name, value := range want {
		if got := p.getenv(name); got != value {
			c.t.Errorf("process %d (%s): %s = %q, want %q", p.pid, p.cmdline, name, got, value)
		}
	}
}

func (c *testCluster) testAlignsGPUIndexes() {
	var singles []gang.ID
	for i := range 3 {
		singles = append(singles, c.submit(gangFile(fmt.Sprintf("single-%d", i), shape(1, 1), longParams)))
	}
	for _, id := range singles {
		c.awaitState(id, waitTimeout, gang.Running)
	}
	id := c.submit(gangFile("rails", shape(8, 4), longParams))
	s := c.awaitState(id, waitTimeout, gang.Running)
	if len(s.Members) != 2 || len(c.leaves(s)) != 1 || !slices.Equal(s.Members[0].GPUs, s.Members[1].GPUs) {
		c.t.Errorf("got members %v in the leaves %v, want two in one leaf with the same GPU indexes", s.Members, c.leaves(s))
	}
	sharesNode := false
	for _, m := range s.Members {
		islands := map[int]bool{}
		for _, g := range c.nodeByID(m.Node).GPUs {
			if slices.Contains(m.GPUs, g.Index) {
				islands[g.Island] = true
			}
			sharesNode = sharesNode || slices.Contains(singles, gang.ID(g.Gang))
		}
		if len(islands) != 1 {
			c.t.Errorf("GPUs %v of node %s are in the islands %v, want one island", m.GPUs, m.Node, islands)
		}
	}
	if !sharesNode {
		c.t.Error("the one-GPU gangs are on other nodes, so the test proves nothing")
	}
	c.requireRecordedGPUs(s)
	for _, id := range append(singles, id) {
		c.run("gangd", "cancel", string(id))
	}
}

// registerInlineScript registers a template whose ranks run a script with protocol "none".
func (c *testCluster) registerInlineScript(name, script string) {
	c.t.Helper()
	c.registerVariant(name, []string{"-c", script}, `default     = "gangd-ddim"`, `default     = "sh"`,
		`processes = "gpu"`, "processes = \"gpu\"\n protocol = \"none\"")
}

// testSetsTorchrunVariables checks that ranks start with torchrun's variables. Each rank exits once the test opens
// the FIFO that it reads.
func (c *testCluster) testSetsTorchrunVariables() {
	fifo := filepath.Join(c.dir, "fifo")
	must(c.t, syscall.Mkfifo(fifo, 0o600))
	c.registerInlineScript("plain", ": < "+fifo)
	id := c.submit(withTemplate("plain", gangFile("plain", shape(8, 4), "")))
	s := c.awaitState(id, waitTimeout, gang.Running)
	var ranks []process
	c.eventually(waitTimeout, "all ranks run", func() string {
		ranks = slices.DeleteFunc(processes(), func(p process) bool { return !strings.HasSuffix(p.cmdline, fifo) || p.getenv("RANK") == "" })
		if len(ranks) != 8 {
			return fmt.Sprintf("%d ranks are running", len(ranks))
		}
		return ""
	})
	seen := map[string]bool{}
	for _, p := range ranks {
		i := slices.IndexFunc(s.Lanes, func(m client.MemberStatus) bool { return string(m.Lane) == p.getenv("GANGD_LANE") })
		if i < 0 {
			c.t.Fatalf("process %d runs in lane %q, which the record does not have", p.pid, p.getenv("GANGD_LANE"))
		}
		c.requireEnv(p, map[string]string{
			"RANK": fmt.Sprint(4*i + localRank(p)), "WORLD_SIZE": "8", "GROUP_RANK": fmt.Sprint(i), "LOCAL_WORLD_SIZE": "4",
			"MASTER_ADDR": "127.0.0.1", "MASTER_PORT": ranks[0].getenv("MASTER_PORT"), "NVIDIA_VISIBLE_DEVICES": strings.Join(s.Lanes[i].UUIDs, ","),
		})
		seen[p.getenv("RANK")] = true
	}
	if len(seen) != 8 || ranks[0].getenv("MASTER_PORT") == "" {
		c.t.Errorf("got ranks %v and the master port %q, want 8 ranks and a port", seen, ranks[0].getenv("MASTER_PORT"))
	}
	w, err := os.OpenFile(fifo, os.O_WRONLY, 0)
	must(c.t, err)
	defer w.Close() // keep it open until the last rank has opened the other end
	c.awaitState(id, waitTimeout, gang.Succeeded)
}

// testStartsAllOrNothing leaves 8 GPUs free in each of two leaves, and requires that a gang which needs 16 in one
// leaf starts no member.
func (c *testCluster) testStartsAllOrNothing() {
	var holders []gang.ID
	var leaves []string
	for i := range 3 {
		id := c.submit(gangFile(fmt.Sprintf("holder-%d", i), shape(8, 8), longParams))
		holders = append(holders, id)
		leaves = append(leaves, c.leaves(c.awaitState(id, waitTimeout, gang.Running))...)
	}
	if leaves[0] != leaves[1] || leaves[0] == leaves[2] {
		c.t.Fatalf("the holders are in the leaves %v: the first two should share a leaf", leaves)
	}
	c.run("gangd", "cancel", string(holders[0]))
	c.eventually(waitTimeout, "the first holder's GPUs are free", func() string {
		free := 0
		for _, n := range c.nodes() {
			free += n.Free
		}
		if free != 16 {
			return fmt.Sprintf("%d GPUs are free, want 16", free)
		}
		return ""
	})

	wide := c.submit(gangFile("wide", shape(16, 8, inOneLeaf), briefParams))
	requireNotStarted := func() {
		c.t.Helper()
		c.eventually(waitTimeout, "only the holders are in Nomad", func() string {
			if jobs, keepers := c.laneJobs(), c.keepers(); len(jobs) != 4 || len(keepers) != 2 {
				return fmt.Sprintf("jobs %v and %d keepers", jobs, len(keepers))
			}
			return ""
		})
		if s := c.status(wide); s.State != gang.Queued || s.Attempt != 0 || len(s.Members) != 0 || s.Code != client.WaitTopology {
			c.t.Errorf("the wide gang is %s with attempt %d, members %v and code %s; want it queued for topology without an attempt", s.State, s.Attempt, s.Members, s.Code)
		}
	}
	requireNotStarted()
	out := c.run("gangd", "status", string(wide))
	for _, want := range []string{"Code     = topology", "needs 2 nodes with 8 free GPUs each in one leaf", "is the best match, with 1", "16 of 32 usable H100-80GB are free"} {
		if !strings.Contains(out, want) {
			c.t.Errorf("gangd status does not say %q:\n%s", want, out)
		}
	}
	requireNotStarted()
	freed := time.Now()
	c.run("gangd", "cancel", string(holders[1]))
	s := c.awaitState(wide, waitTimeout, gang.Running, gang.Finishing, gang.Succeeded)
	if s.Attempt != 1 || s.Times.Decided < freed.UnixMilli() || len(s.Members) != 2 || c.leaves(s)[0] != leaves[0] {
		c.t.Errorf("attempt %d was decided %d ms after GPUs were freed in %s, on %v; want attempt 1 on two nodes of that leaf, after the cancel", s.Attempt, s.Times.Decided-freed.UnixMilli(), leaves[0], s.Members)
	}
	c.run("gangd", "cancel", string(holders[2]))
	c.awaitState(wide, waitTimeout, gang.Succeeded)
}

func (c *testCluster) testSerializesFullClusterGangs() {
	c.registerInlineScript("sleeping", "sleep 0.5")
	installation := c.installation()
	for round := range scaled(1, 3) {
		responses := make(chan httpResult, 2)
		for i := range 2 {
			go func() {
				responses <- c.post("/v1/gangs", withTemplate("sleeping", gangFile(fmt.Sprintf("whole-%d-%d", round, i), shape(32, 8), "")))
			}()
		}
		ids := []gang.ID{c.acceptedID(<-responses), c.acceptedID(<-responses)}
		c.eventually(waitTimeout, "both gangs succeed", func() string {
			if running := c.runningGangs(installation, ids); len(running) > 1 {
				c.t.Fatalf("ranks of both gangs are running at the same time")
			}
			for _, id := range ids {
				if s := c.status(id); s.State != gang.Succeeded {
					return fmt.Sprintf("%s is %s (attempt %d): %s%s", id, s.State, s.Attempt, s.Why, s.Reason)
				}
			}
			return ""
		})
		first, second := c.status(ids[0]), c.status(ids[1])
		if first.Times.Decided > second.Times.Decided {
			first, second = second, first
		}
		if first.Attempt != 1 || second.Attempt != 1 || second.Times.Decided < first.Times.Ended {
			c.t.Errorf("attempts %d and %d; the second was decided %d ms after the first ended; want one attempt each, and no overlap", first.Attempt, second.Attempt, second.Times.Decided-first.Times.Ended)
		}
		c.t.Logf("round %d: the second started %d ms after the first ended: %+v", round, second.Times.Started-first.Times.Ended, second.Times)
	}
}

// runningGangs returns the gangs among ids that have a live rank in their first attempt.
func (c *testCluster) runningGangs(installation gang.Installation, ids []gang.ID) []gang.ID {
	owner := map[string]gang.ID{}
	for _, id := range ids {
		fence := c.status(id).Fence
		for member := range 4 {
			owner[string(installation.LaneID(id, fence, 1, member))] = id
		}
	}
	var out []gang.ID
	for _, p := range processes() {
		if id := owner[p.getenv("GANGD_LANE")]; id != "" && !slices.Contains(out, id) {
			out = append(out, id)
		}
	}
	return out
}
