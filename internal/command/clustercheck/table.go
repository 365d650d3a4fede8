package clustercheck

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/check"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/terminal"
)

// maxNames is the most nodes that a line lists. The report has all of them.
const maxNames = 8

func abbreviateNames(names []string) string {
	if len(names) > maxNames {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNames], ", "), len(names)-maxNames)
	}
	return strings.Join(names, ", ")
}

func showCheck(t *terminal.Terminal, r check.Report) {
	t.Section("Nodes", display.Table(checkNodeRows(r.Nodes)))
	if len(r.Pairs) > 0 {
		t.Section("Pairs", display.Table(checkPairRows(r.Pairs)))
	}
	var versions [][2]string
	for _, name := range []string{"driver", "cuda", "nccl", "torch"} {
		versions = append(versions, [2]string{name, strings.Join(check.Versions(r.Nodes, name), ", ")})
	}
	t.Section("Versions", display.KeyValues(versions))
	var notes []string
	for _, s := range r.Skipped {
		if !s.Fails {
			notes = append(notes, display.Clean(fmt.Sprintf("Skipped on %s: %s.", s.Node, s.Reason)))
		}
	}
	for _, note := range r.Notes {
		notes = append(notes, display.Clean(note))
	}
	t.Section("Notes", strings.Join(notes, "\n"))
	t.Section("Findings", formatFindings(r.Findings))
	if r.Passed {
		fmt.Fprintf(t.Out, "\nPassed on %s.\n", display.Count(len(r.Nodes), "node"))
	} else {
		fmt.Fprintf(t.Out, "\nFailed with %s.\n", display.Count(len(r.Findings), "finding"))
	}
}

// formatFindings formats findings for the terminal. If consecutive findings share a remedy, the remedy appears only once.
func formatFindings(found []check.Finding) string {
	var lines []string
	for i, f := range found {
		lines = append(lines, display.Clean(fmt.Sprintf("%s: %s.", abbreviateNames(f.Nodes), strings.TrimSuffix(f.Problem, "."))))
		if i+1 == len(found) || found[i+1].Remedy != f.Remedy {
			lines = append(lines, "  Remedy: "+strings.ReplaceAll(display.CleanLines(f.Remedy), "\n", "\n    "))
		}
	}
	return strings.Join(lines, "\n")
}

// statusCell formats a status for a table. It uses uppercase for any status but OK, so that problems stand out.
func statusCell(s check.Status) string {
	if s == check.OK {
		return string(s)
	}
	return cmp.Or(strings.ToUpper(string(s)), "-")
}

func bandwidthCell(a *check.AllReduce) string {
	switch {
	case a == nil:
		return "-"
	case a.Status == check.OK:
		return check.Figure(a.GBPerSecond) + " GB/s"
	case a.Status == check.Slow:
		return check.Figure(a.GBPerSecond) + " GB/s SLOW"
	}
	return statusCell(a.Status)
}

func checkNodeRows(nodes []*check.Node) [][]string {
	rows := [][]string{{"Node", "GPUs", "Compute", "TFLOPS", "All-reduce", "Network", "Checkpoint", "Resume", "Blob store"}}
	for _, n := range nodes {
		compute := statusCell(n.Compute())
		speed := "-"
		var bad []int
		var tflops []float64
		for _, g := range n.GPUs {
			if g.Status != check.OK && g.Status == n.Compute() {
				bad = append(bad, g.Index)
			}
			if g.TFLOPS > 0 {
				tflops = append(tflops, g.TFLOPS)
			}
		}
		if len(bad) > 0 && len(bad) < len(n.GPUs) {
			compute += " (GPU " + display.Ranges(bad) + ")"
		}
		if len(tflops) > 0 {
			speed = strings.Join(slices.Compact([]string{check.Figure(slices.Min(tflops)), check.Figure(slices.Max(tflops))}), "-")
		}
		rows = append(rows, []string{
			n.Name, fmt.Sprintf("%d %s", len(n.GPUs), n.Model), compute, speed, bandwidthCell(n.AllReduce),
			statusCell(n.Network), statusCell(n.Checkpoint.Status), statusCell(n.Resume.Status), statusCell(n.BlobStore),
		})
	}
	return rows
}

func checkPairRows(pairs []*check.Pair) [][]string {
	rows := [][]string{{"Node", "Partner", "All-reduce", "Transport"}}
	for _, p := range pairs {
		rows = append(rows, []string{p.Nodes[0], p.Nodes[1], bandwidthCell(&p.AllReduce), p.Network})
	}
	return rows
}
