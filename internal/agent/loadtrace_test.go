package agent

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
)

// leaderPhases lists the phases in the leader's Server-Timing header, in order.
var leaderPhases = []string{"parse", "check", "queue", "decide", "batch", "commit", "reply"}

// submission is one request as the load generator saw it, with the phases that the agents reported.
type submission struct {
	interval
	phases map[string]time.Duration
}

func durations(all []submission) (out latencies) {
	for _, s := range all {
		out = append(out, s.duration())
	}
	return out
}

func parsePhases(headers []string) map[string]time.Duration {
	phases := make(map[string]time.Duration)
	for metric := range strings.SplitSeq(strings.Join(headers, ", "), ", ") {
		name, millis, _ := strings.Cut(metric, ";dur=")
		phases[name], _ = time.ParseDuration(millis + "ms")
	}
	return phases
}

// timeIn returns the time spent in one of the leader's phases, or in one of two derived phases. "forward" is the
// follower's part, which includes the leader's HTTP server. "client" is all time outside the first agent's handler.
func (s submission) timeIn(phase string) time.Duration {
	var leader time.Duration
	for _, name := range leaderPhases {
		leader += s.phases[name]
	}
	agents := max(leader, s.phases["forward"])
	switch phase {
	case "forward":
		return agents - leader
	case "client":
		return s.duration() - agents
	}
	return s.phases[phase]
}

// breakdown returns a table of the mean milliseconds in each phase, for all submissions and the slowest 1%.
func (b *loadBench) breakdown(all []submission) string {
	sorted := slices.SortedFunc(slices.Values(all), func(a, b submission) int { return cmp.Compare(b.duration(), a.duration()) })
	phases := append(slices.Clone(leaderPhases), "forward", "client")
	var collections []interval
	for _, trace := range b.gcTraces {
		collections = append(collections, trace.read()...)
	}
	var out strings.Builder
	table := tabwriter.NewWriter(&out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintf(table, "mean ms\t%s\tduring a garbage collection\t\n", strings.Join(phases, "\t"))
	row := func(name string, group []submission) {
		fmt.Fprint(table, name, "\t")
		for _, phase := range phases {
			var sum time.Duration
			for _, s := range group {
				sum += s.timeIn(phase)
			}
			fmt.Fprintf(table, "%.1f\t", sum.Seconds()*1000/float64(len(group)))
		}
		collected := 0
		for _, s := range group {
			if slices.ContainsFunc(collections, s.overlaps) {
				collected++
			}
		}
		fmt.Fprintf(table, "%d of %d\t\n", collected, len(group))
	}
	row("all", sorted)
	slowest := sorted[:(len(sorted)+99)/100]
	row("slowest 1%", slowest)
	b.must(table.Flush())
	started := slices.MinFunc(all, func(a, b submission) int { return a.from.Compare(b.from) }).from
	var seconds []int
	for _, s := range slowest {
		seconds = append(seconds, int(s.from.Sub(started).Seconds()))
	}
	slices.Sort(seconds)
	fmt.Fprintf(&out, "the slowest 1%% began in these seconds of the run: %v", seconds)
	return out.String()
}

// collectionTrace is the standard error of an agent that runs with GODEBUG=gctrace=1.
type collectionTrace struct {
	file  string
	began time.Time
}

// collectionLine captures the start in seconds, and the milliseconds of the three phases.
var collectionLine = regexp.MustCompile(`(?m)^gc \d+ @([\d.]+)s \d+%: ([\d.]+)\+([\d.]+)\+([\d.]+) ms clock.*\n`)

// traceCollections makes an agent trace its garbage collections. It must be called just before the agent starts.
func (b *loadBench) traceCollections(agent *exec.Cmd) *collectionTrace {
	file, err := os.Create(filepath.Join(b.t.TempDir(), "stderr"))
	b.must(err)
	agent.Env = append(agent.Env, "GODEBUG=gctrace=1")
	agent.Stderr = file
	b.t.Cleanup(func() {
		file.Close()
		text, _ := os.ReadFile(file.Name())
		if other := collectionLine.ReplaceAll(text, nil); len(other) > 0 {
			b.t.Logf("an agent wrote to its standard error:\n%s", other)
		}
	})
	return &collectionTrace{file: file.Name(), began: time.Now()}
}

func (c *collectionTrace) read() (collections []interval) {
	text, _ := os.ReadFile(c.file)
	for _, match := range collectionLine.FindAllStringSubmatch(string(text), -1) {
		number := func(i int) float64 {
			value, _ := strconv.ParseFloat(match[i], 64)
			return value
		}
		from := c.began.Add(time.Duration(number(1) * float64(time.Second)))
		took := time.Duration((number(2) + number(3) + number(4)) * float64(time.Millisecond))
		collections = append(collections, interval{from, from.Add(took)})
	}
	return collections
}
