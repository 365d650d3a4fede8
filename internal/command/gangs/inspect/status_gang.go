package inspect

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/logstream"
	"github.com/gangd/gangd/internal/command/internal/lookup"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/command/internal/view"
	"github.com/gangd/gangd/internal/gang"
)

// attemptTable lists the attempts that have ended, each with the member whose log should be read first. It returns ""
// if the only attempt succeeded.
func attemptTable(g client.Gang, verbose bool) string {
	if len(g.Attempts) == 0 || len(g.Attempts) == 1 && g.Attempts[0].Why == "" {
		return ""
	}
	rows := [][]string{{"Attempt", "Placed", "Duration", "Member", "Node", "Allocation", "Stopped for", "Outcome"}}
	for _, a := range g.Attempts {
		row := []string{
			fmt.Sprint(a.N), display.UnixMilli(a.Decided).Format("2006-01-02 15:04:05 UTC"),
			display.Duration(time.Duration(a.Ended-a.Decided) * time.Millisecond), "", "", "", a.For, a.Why,
		}
		if a.Why == "" {
			row[7] = "completed"
		}
		if len(a.Members) > 0 {
			m := a.Members[0]
			row[3] = fmt.Sprint(m.Member)
			row[4] = m.NodeName
			if verbose {
				row[5] = display.ShortID(m.Allocation)
			}
		}
		rows = append(rows, row)
	}
	return display.Table(rows)
}

func elementText(g client.Gang) string {
	if g.Array == nil {
		return ""
	}
	return fmt.Sprintf("%s, index %d", g.Array.ID, g.Array.Index)
}

func (cmd *StatusCommand) showGang(ctx context.Context, t *terminal.Terminal, c *client.Client, prefix string) error {
	found, err := lookup.Find(ctx, t, c, prefix, lookup.ToShow)
	if err != nil {
		return err
	} else if found.Array != nil {
		return view.ShowArray(ctx, t, c, found.Array, cmd.asJSON)
	} else if found.Video != nil {
		return showVideo(t, found, cmd.asJSON, func() error { return cmd.showGangByID(ctx, t, c, found.ID) })
	}
	id, err := found.GangID()
	if err != nil {
		return err
	}
	return cmd.showGangByID(ctx, t, c, id)
}

func (cmd *StatusCommand) showGangByID(ctx context.Context, t *terminal.Terminal, c *client.Client, id string) error {
	g, err := c.Gang(ctx, id)
	if err != nil {
		return err
	}
	if cmd.asJSON {
		t.PrintJSON(g)
		return nil
	}
	fields := summaryFields(t, g)
	if cmd.verbose {
		fields = append(fields, verboseFields(g.Spec)...)
	}
	fmt.Fprintln(t.Out, display.KeyValues(fields))
	if g.Reason != "" {
		t.Section(view.WaitHeading(g.Code), display.KeyValues([][2]string{{"Position", view.PositionText(g)}, {"Code", string(g.Code)}, {"Reason", g.Reason}}))
	}
	t.Section("Last save", display.Clean(g.StopError))
	t.Section("Dependencies", view.DependencyTable(g))
	if g.Progress != nil {
		t.Section("Progress", view.ProgressText(*g.Progress, 0, 40))
	}
	if len(g.Lanes) > 0 {
		nodes := nodesOf(ctx, c, g)
		t.Section("Placement", display.Table(placementRows(g, domains(nodes), cmd.verbose)))
		if cmd.verbose {
			t.Section("Parking", view.ParkingTable(view.ParkingOfGang(g, nodes)))
		}
	}
	t.Section("Ports", portTable(g))
	if cmd.verbose {
		t.Section(startTitle(g), startTable(g))
	}
	t.Section("Attempts", attemptTable(g, cmd.verbose))
	logstream.ShowTraceback(ctx, t, c, g, logstream.FormatFailure)
	t.Section("Hint", logstream.FailureHint(ctx, c, g))
	t.Section("Output", strings.Join(view.OutputNotes(g), "\n"))
	if text := view.FinalCheckpointText(t, g); text != "" {
		t.Section("Final checkpoint", "It "+text)
	}
	t.Section("Artifact", artifactText(g.Artifact))
	t.Section("Thumbnail", artifactText(g.Thumbnail))
	t.Section("Warning", view.SeparateCopiesText(g))
	return nil
}

// summaryFields returns the key-value rows at the top of a gang's status.
func summaryFields(t *terminal.Terminal, g client.Gang) [][2]string {
	why := "Reason"
	if view.IsRetrying(g) {
		why = "Last attempt ended"
	}
	pairs := slices.Concat([][2]string{
		{"ID", g.ID}, {"Array", elementText(g)}, {"State", view.TargetText(g)}, {why, g.Why}, {"Logs", view.LogsCommand(g)},
	}, view.ProvenanceFields(g), [][2]string{
		{"Tier", g.Tier}, {"Tenant", g.Tenant}, {"Template", g.Template}, {"GPUs", gpusText(g)},
	})
	if s := g.Spec; s != nil {
		pairs = append(pairs, [][2]string{
			{"Video", s.Video},
			{"GPU", s.GPU}, {"GPU memory", minMemoryText(s.GPUMemoryMiB)}, {"Require", s.Topology.Require}, {"Prefer", s.Topology.Prefer}, {"Only on", strings.Join(s.Nodes, ", ")},
			{"Estimate", nonZeroDuration(s.Estimate)}, {"Max run", nonZeroDuration(s.MaxRun)}, {"Idle timeout", nonZeroDuration(s.IdleTimeout)}, {"Lost after", nonZeroDuration(s.LostAfter)},
			{"Versions", pinsText(s.Pins)}, {"Image warning", s.ImageWarning},
			{"Resumes", resumesText(s.Checkpoint)},
		}...)
		pairs = append(pairs, laneFields(s.Overrides)...)
	}
	return slices.Concat(pairs, view.UtilizationFields(g), [][2]string{
		{"Accepted", t.PastTime(g.Accepted)}, {"Ended", t.PastTime(endTime(g))}, {"Attempt", attemptText(g)}, {"Run time", view.RunText(t, g)}, {"Paused", pausedText(g)}, {"Checkpoint", savedText(t, g)},
		{"Warning", view.CheckpointWarning(g)}, {"Warning", view.PreemptionWarning(g)}, {"Note", view.MemberZeroNote(g)},
		{"Avoided nodes", strings.Join(g.AvoidNames, ", ")}, {"Params", paramsText(g.Spec)}, {"Secret env", secretNamesText(g.Spec)},
	})
}

// verboseFields returns the key-value rows that -verbose adds.
func verboseFields(s *client.Spec) [][2]string {
	if s == nil {
		return nil
	}
	var env []string
	if o := s.Overrides; o != nil {
		for _, name := range slices.Sorted(maps.Keys(o.Env)) {
			env = append(env, name+"="+o.Env[name])
		}
	}
	return [][2]string{{"Env", display.ShellWords(env)}, {"Reuse", s.Reuse}}
}

func gpusText(g client.Gang) string {
	return fmt.Sprint(g.Size()) + view.ShapeText(g)
}

func minMemoryText(mib int) string {
	if mib == 0 {
		return ""
	}
	return "at least " + display.Memory(mib)
}

func nonZeroDuration(d time.Duration) string {
	if d == 0 {
		return ""
	}
	return d.String()
}

func attemptText(g client.Gang) string {
	if g.Attempt == 0 {
		return ""
	}
	text := fmt.Sprint(g.Attempt)
	s := g.Spec
	if g.Failures == 0 || s == nil {
		return text
	}
	a := g.EndedAttempt()
	switch {
	case s.NoProgramRetry && a != nil && a.Party == string(gang.PartyGang): // no retry follows
	case g.Failures > s.InfraRetries:
		text += fmt.Sprintf(" (retries exhausted; infra_retries = %d)", s.InfraRetries)
	default:
		text += fmt.Sprintf(" (%d of %d retries used)", g.Failures, s.InfraRetries)
	}
	return text
}

// endTime returns when a gang ended, or 0 if it has not. g.Times.Ended is also set between attempts.
func endTime(g client.Gang) int64 {
	if !g.State.Terminal() {
		return 0
	}
	return g.Times.Ended
}

func pausedText(g client.Gang) string {
	if g.Times.PausedMillis == 0 {
		return ""
	}
	return display.Duration(time.Duration(g.Times.PausedMillis)*time.Millisecond) + " of this attempt, while it had no leader"
}

// savedText describes the checkpoint from which the next attempt would resume.
func savedText(t *terminal.Terminal, g client.Gang) string {
	s := g.LatestCheckpoint()
	if s == nil {
		return ""
	}
	if !view.HasCheckpoint(g, t.Now()) {
		return "expired (retain)"
	}
	ago := display.Duration(max(0, t.Now().Sub(display.UnixMilli(s.At)))) + " ago"
	if s.Evidence != "" {
		ago += " (" + s.Evidence + ")"
	}
	if g.UploadingCheckpoint != nil {
		ago += ", still being uploaded"
	}
	if s.Steps == 0 { // a program that saves on a signal reports no steps
		return ago
	}
	return fmt.Sprintf("step %d of %d, %s", s.Step, s.Steps, ago)
}

// resumesText names the gang whose checkpoint this one started from.
func resumesText(c *client.Checkpoint) string {
	if c == nil || c.ResumeFrom == "" {
		return ""
	}
	return c.ResumeFrom + ", which has the files that were written before"
}

func secretNamesText(s *client.Spec) string {
	if s == nil || s.Overrides == nil {
		return ""
	}
	return strings.Join(s.Overrides.SecretNames, ", ")
}

func paramsText(s *client.Spec) string {
	if s == nil {
		return ""
	}
	return display.Ellipsis(string(s.Params), 200)
}

// nodesOf returns a gang's nodes, or nil if they are unavailable, as they are to tenants.
func nodesOf(ctx context.Context, c *client.Client, g client.Gang) []client.NodeStatus {
	var nodes []string
	for _, m := range g.Lanes {
		nodes = append(nodes, m.Node)
	}
	response, err := c.Cluster(ctx, nodes...)
	if err != nil {
		return nil
	}
	return response.Nodes
}

func domains(nodes []client.NodeStatus) map[string]string {
	out := map[string]string{}
	for _, n := range nodes {
		out[n.ID] = strings.Join(n.Domains, "/")
	}
	return out
}

func placementRows(g client.Gang, domains map[string]string, verbose bool) [][]string {
	rows := [][]string{append([]string{"Member", "Node", "Domain", "GPUs", "Lane", "Lane state", "Allocation"}, view.TelemetryTitles...)}
	for _, m := range g.Lanes {
		member := []string{fmt.Sprint(m.Member), m.NodeName, domains[m.Node], display.Ranges(m.GPUs)}
		lane := []string{"", "", ""}
		if verbose {
			lane = []string{view.ShortLane(m.Lane), m.LaneState, display.ShortID(m.Allocation)}
		}
		rows = append(rows, slices.Concat(member, lane, view.TelemetryCells(m.Telemetry)))
	}
	return rows
}

func startTitle(g client.Gang) string { return fmt.Sprintf("Startup of attempt %d", g.Attempt) }

// startTable shows the phases of an attempt's startup: how long each took, and the time since the gang was accepted or
// requeued.
func startTable(g client.Gang) string {
	parts := []struct {
		name string
		at   int64
	}{
		{"decided", g.Times.Decided}, {"dispatched", g.Times.Dispatched}, {"allocated", g.Times.Allocated},
		{"admitted", g.Times.Admitted}, {"ready", g.Times.Ready}, {"started", g.Times.Started}, {"first step", g.Times.Stepped},
	}
	if g.Attempt == 0 || g.Times.Decided == 0 {
		return ""
	}
	from := "accepted"
	begin := g.Accepted
	if g.Times.Queued != 0 {
		from = "requeued"
		begin = g.Times.Queued
	}
	if g.Attempt == 1 && g.Unblocked != 0 {
		from = "unblocked"
	}
	rows := [][]string{{"Phase", "Since " + from, "Duration"}, {from, "0 ms", "-"}}
	last := begin
	for _, p := range parts {
		if p.at == 0 {
			continue
		}
		rows = append(rows, []string{p.name, fmt.Sprintf("+%d ms", p.at-begin), fmt.Sprintf("%d ms", p.at-last)})
		last = p.at
	}
	return display.Table(rows)
}

func artifactText(a *client.Artifact) string {
	if a == nil {
		return ""
	}
	return display.KeyValues([][2]string{{"Key", a.Key}, {"SHA-256", a.SHA256}, {"Size", display.Bytes(a.Bytes)}, {"Type", a.ContentType}})
}

func pinsText(pins []client.Pin) string {
	names := make([]string, len(pins))
	for i, p := range pins {
		names[i] = p.Name + "@" + view.ShortDigest(p.Digest)
	}
	return strings.Join(names, ", ")
}
