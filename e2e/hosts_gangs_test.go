package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// templateOn registers a variant of the reference template that is constrained to some nodes, and returns its name.
// The other arguments are as for registerVariant.
func (c hostCluster) templateOn(name string, nodes []*host, args []string, replace ...string) string {
	c.t.Helper()
	var names []string
	for _, h := range nodes {
		names = append(names, h.name)
		name += fmt.Sprint("-", h.number)
	}
	constraint := fmt.Sprintf("constraint {\nattribute = \"${node.unique.name}\"\nregexp = %q\n}\nparameterized {", strings.Join(names, "|"))
	c.registerVariant(name, args, append(replace, "parameterized {", constraint)...)
	return name
}

func (c hostCluster) ddimOn(nodes ...*host) string { return c.templateOn("ddim", nodes, []string{}) }

// scriptOn registers a template that runs a shell script with protocol "none".
func (c hostCluster) scriptOn(name string, nodes []*host, script string, replace ...string) string {
	return c.templateOn(name, nodes, []string{c.writeFile(name+".sh", script)},
		append(replace, "= var.command", `= "/bin/sh"`, "= var.args", "= var.args\nprotocol = \"none\"")...)
}

// hostGang returns the file of a cheap gang of the reference runner. Its result depends only on the number of steps.
func hostGang(name, template, attributes string, steps int, step time.Duration) string {
	params := fmt.Sprintf("steps = %d\nstep_ms = %d\nframes = 8\nclips = 2\nwidth = 64\nheight = 64", steps, step.Milliseconds())
	return strings.Replace(gangFile(name, attributes, params), `template = "ddim"`, fmt.Sprintf("template = %q", template), 1)
}

func scriptGang(name, template, attributes string) string {
	return fmt.Sprintf("gang %q {\ntemplate = %q\n%s\n}\n", name, template, attributes)
}

// await waits until the gang's status meets a condition, and fails the test if the gang ends first.
func (c hostCluster) await(id gang.ID, what string, done func(ganginfo.Status) bool) (s ganginfo.Status) {
	c.t.Helper()
	c.poll(2*waitTimeout, fmt.Sprintf("%s: %s", id, what), func() string {
		s = c.status(id)
		if done(s) {
			return ""
		}
		if s.State.Terminal() {
			c.t.Fatalf("waiting for %s: %s", what, describeGang(s))
		}
		return describeGang(s)
	})
	return s
}

func describeGang(s ganginfo.Status) string {
	return fmt.Sprintf("%s is %s in attempt %d with %d failures and checkpoints %v: %s%s; earlier attempts: %+v",
		s.ID, s.State, s.Attempt, s.Failures, s.Saved, s.Why, s.Reason, s.Attempts)
}

func isRunning(s ganginfo.Status) bool    { return s.State == gang.Running }
func hasSucceeded(s ganginfo.Status) bool { return s.State == gang.Succeeded }

// rankPIDs returns the sorted process IDs of a placement's ranks, whatever their protocol.
func rankPIDs(s ganginfo.Status) []int {
	all := slices.DeleteFunc(processes(), func(p process) bool {
		return p.getenv("LOCAL_RANK") == "" || !slices.ContainsFunc(s.Members, func(m gang.Member) bool { return string(m.Lane) == p.getenv("GANGD_LANE") })
	})
	var ranks []int
	for _, p := range all {
		if !slices.Contains(pids(all), p.parent) {
			ranks = append(ranks, p.pid)
		}
	}
	slices.Sort(ranks)
	return ranks
}

// rankLog reads what the ranks of a gang's first member wrote, from the node's disk.
func (c hostCluster) rankLog(s ganginfo.Status) string {
	files, _ := filepath.Glob(filepath.Join(c.dir, s.Lanes[0].NodeName, "data/alloc", s.Lanes[0].Allocation, "alloc/logs/*.std???.[0-9]*"))
	var log strings.Builder
	for _, file := range files {
		text, _ := os.ReadFile(file) // Nomad removes the files after the lane ends
		log.Write(text)
	}
	return log.String()
}

// survivor is a running gang that no fault may affect.
type survivor struct {
	ganginfo.Status
	ranks []int
}

// newSurvivor waits until all ranks of a gang run, and records their process IDs.
func (c hostCluster) newSurvivor(s ganginfo.Status) survivor {
	c.t.Helper()
	var ranks []int
	c.poll(waitTimeout, fmt.Sprintf("the ranks of %s run", s.ID), func() string {
		ranks = rankPIDs(s)
		return missingUnless(len(ranks) == s.GPUs, "found the processes %v", ranks)
	})
	return survivor{s, ranks}
}

// startSurvivors starts production gangs: one with checkpoints on each pair of nodes, and a plain shell script on each node.
func (c hostCluster) startSurvivors() (all []survivor) {
	c.t.Helper()
	var file strings.Builder
	for pair := range slices.Chunk(c.workers, 2) {
		file.WriteString(hostGang("pair-"+pair[0].name, c.ddimOn(pair...), "gpus = 2\ngpus_per_node = 1\ncheckpoint { every = \"2s\" }", 1000, time.Second))
	}
	for _, h := range c.workers {
		script := fmt.Sprintf("while sleep 1; do printf . >>%s/$GANGD_GANG_ID; done", c.dir)
		file.WriteString(scriptGang("script-"+h.name, c.scriptOn("tick", []*host{h}, script), "gpus = 1"))
	}
	for id := range strings.FieldsSeq(string(c.submit(file.String()))) {
		s := c.await(gang.ID(id), "first progress", func(s ganginfo.Status) bool { return isRunning(s) && c.progress(s) > 0 })
		all = append(all, c.newSurvivor(s))
	}
	return all
}

// progress returns the step of a two-node gang's newest checkpoint, or the number of ticks that a script has written.
func (c hostCluster) progress(s ganginfo.Status) int {
	if len(s.Saved) > 0 {
		return s.Saved[0].Step
	}
	ticks, _ := os.ReadFile(filepath.Join(c.dir, string(s.ID))) // the file is absent before the first tick
	return len(ticks)
}

// requireUnharmed requires that the gangs make progress, and are still in their first attempt with their original processes.
func (c hostCluster) requireUnharmed(survivors []survivor) {
	c.t.Helper()
	before := make(map[gang.ID]int)
	for _, original := range survivors {
		before[original.ID] = c.progress(c.status(original.ID))
	}
	for _, original := range survivors {
		harmed := func(s ganginfo.Status) bool { return !isRunning(s) || s.Attempt != 1 || s.Failures != 0 }
		// Wait a few more steps, so that a returning node has received any orders from Nomad and the leader.
		s := c.await(original.ID, "progress", func(s ganginfo.Status) bool { return harmed(s) || c.progress(s) > before[original.ID]+2 })
		if ranks := rankPIDs(s); harmed(s) || !slices.Equal(ranks, original.ranks) {
			c.t.Errorf("%s; its ranks were %v and are %v", describeGang(s), original.ranks, ranks)
		}
	}
}
