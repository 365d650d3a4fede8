package models

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/view"
)

// showResults prints a rollout's two versions side by side.
func (c *modelCall) showResults(m client.RegistryModel) {
	if m.Rollout == nil || m.Rollout.Results == nil {
		return
	}
	results := m.Rollout.Results
	current, candidate := results.Current, results.Candidate
	if current.Requests+candidate.Requests == 0 {
		c.t.Section("Results", "No request has ended since the rollout began.")
		return
	}
	rows := [][]string{
		{"Version", view.ShortDigest(m.Current) + " (current)", view.ShortDigest(m.Rollout.Version) + " (candidate)"},
		{"Requests", strconv.FormatInt(current.Requests, 10), strconv.FormatInt(candidate.Requests, 10)},
	}
	addShares := func(title string, ofCurrent, ofCandidate int64) {
		rows = append(rows, []string{title, share(ofCurrent, current.Requests), share(ofCandidate, candidate.Requests)})
	}
	addShares("Succeeded", current.Succeeded, candidate.Succeeded)
	addShares("Failed", current.Failed, candidate.Failed)
	causes := slices.AppendSeq(slices.Collect(maps.Keys(current.Causes)), maps.Keys(candidate.Causes))
	slices.Sort(causes)
	for _, cause := range slices.Compact(causes) {
		addShares("  "+cause, current.Causes[cause], candidate.Causes[cause])
	}
	addShares("Blocked by moderation", current.Blocked, candidate.Blocked)
	addShares("Rendered again", current.RenderedAgain, candidate.RenderedAgain)
	for _, t := range results.Times {
		ofCandidate := gpuSeconds(t.Candidate)
		if t.Ratio > 0 {
			ofCandidate += fmt.Sprintf(" (%.2fx)", t.Ratio)
		}
		rows = append(rows, []string{"GPU time per " + strings.ReplaceAll(t.Unit, "_", "-"), gpuSeconds(t.Current), ofCandidate})
	}
	c.t.Section("Results", display.Table(rows))
}

// share formats a count with its percentage of a total.
func share(count, total int64) string {
	if count == 0 {
		return "0"
	}
	return fmt.Sprintf("%d (%g%%)", count, math.Round(1000*float64(count)/float64(total))/10)
}

// gpuSeconds formats a time with at least three significant digits. A time of 0 has not been measured.
func gpuSeconds(seconds float64) string {
	switch {
	case seconds == 0:
		return "-"
	case seconds >= 100:
		return fmt.Sprintf("%.0fs", seconds)
	}
	return fmt.Sprintf("%.3gs", seconds)
}

// showHalt says why a model's rollout has halted, if it has, and how to end it.
func (c *modelCall) showHalt(m client.RegistryModel) {
	if m.Rollout == nil || m.Rollout.Phase != client.RolloutHalted {
		return
	}
	text := fmt.Sprintf("The rollout of %s@%s has halted", m.Name, view.ShortDigest(m.Rollout.Version))
	if m.Rollout.Reason != "" {
		text += ": " + m.Rollout.Reason
	}
	fmt.Fprintf(c.t.Out, "\n%s\nNew requests go to the current version. To end the rollout, run: gangd model rollback %s\n", display.Clean(text), m.Name)
}
