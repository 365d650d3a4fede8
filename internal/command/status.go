package command

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

func stateText(g client.Gang) string {
	if g.Position > 0 {
		return fmt.Sprintf("%s #%d", g.State, g.Position)
	}
	return string(g.State)
}

func stepText(p *client.Progress) string {
	if p == nil || p.Steps == 0 {
		return ""
	}
	return fmt.Sprintf("%d/%d", p.Step, p.Steps)
}

// waitHeading titles the section with a gang's wait reason.
func waitHeading(code client.WaitCode) string {
	switch code {
	case client.WaitBlobStore, client.WaitLastSave:
		return "Waiting"
	case client.WaitNodeSuspect:
		return "Suspect node"
	}
	return "Queue"
}

// whyText is the sentence that says most: why it waits, else what led here.
func whyText(g client.Gang) string {
	switch {
	case g.Reason != "":
		return g.Reason
	case g.IdleMillis > 0:
		return "GPUs idle for " + idleText(g)
	case g.Why != "" && overcome(g):
		return "last attempt ended: " + g.Why
	}
	return g.Why
}

// overcome tells that what a gang says of itself ended its last attempt, and it
// goes on.
func overcome(g client.Gang) bool {
	switch g.State {
	case client.Queued, client.Reserved, client.Launching, client.Running, client.Finishing, client.Succeeded:
		return true
	}
	return false
}

func (t *terminal) showGang(ctx context.Context, c *client.Client, prefix string, asJSON bool) error {
	found, err := t.lookup(ctx, c, prefix, toShow)
	if err != nil {
		return err
	} else if found.array != nil {
		t.showArray(found.array, asJSON)
		return nil
	} else if found.video != nil {
		return t.showVideo(found, asJSON, func() error { return t.showGangByID(ctx, c, found.id, false) })
	}
	id, err := found.gang()
	if err != nil {
		return err
	}
	return t.showGangByID(ctx, c, id, asJSON)
}

func (t *terminal) showGangByID(ctx context.Context, c *client.Client, id string, asJSON bool) error {
	g, err := c.Gang(ctx, id)
	if err != nil {
		return err
	}
	if asJSON {
		t.printJSON(g)
		return nil
	}
	fmt.Fprintln(t.out, keyValues(t.facts(g)))
	if g.Reason != "" {
		t.section(waitHeading(g.Code), keyValues([][2]string{{"Position", positionText(g)}, {"Code", string(g.Code)}, {"Reason", g.Reason}}))
	}
	t.section("Last save", clean(g.StopError))
	t.section("Dependencies", dependencyTable(g))
	if g.Progress != nil {
		t.section("Progress", progressText(*g.Progress, 0, 40))
	}
	if len(g.Lanes) > 0 {
		nodes := nodesOf(ctx, c, g)
		t.section("Placement", table(placementRows(g, domains(nodes))))
		t.section("Parking", parkingTable(parkingOfGang(g, nodes)))
	}
	t.section("Ports", portTable(g))
	t.section(startTitle(g), startTable(g))
	t.section("Attempts", t.attemptTable(g))
	t.showTraceback(ctx, c, g, formatFailure)
	t.section("Output", strings.Join(outputNotes(g), "\n"))
	if text := t.finalCheckpointText(g); text != "" {
		t.section("Final checkpoint", "It "+text)
	}
	t.section("Artifact", artifactText(g.Artifact))
	t.section("Thumbnail", artifactText(g.Thumbnail))
	return nil
}

func positionText(g client.Gang) string {
	if g.Position == 0 {
		return ""
	}
	return fmt.Sprint(g.Position)
}

// facts are the lines at the top.
func (t *terminal) facts(g client.Gang) [][2]string {
	why := "Reason"
	if overcome(g) {
		why = "Last attempt ended"
	}
	pairs := [][2]string{
		{"ID", g.ID}, {"Array", elementText(g)}, {"State", targetText(g)}, {why, g.Why}, {"Logs", logsText(g)},
		{"Tier", g.Tier}, {"Tenant", g.Tenant}, {"Template", g.Template}, {"GPUs", gpusText(g)},
	}
	if s := g.Spec; s != nil {
		pairs = append(pairs, [][2]string{
			{"Video", s.Video}, {"Submitter", submitterText(g)}, {"Labels", labelsText(s.Labels)},
			{"GPU", s.GPU}, {"GPU memory", atLeast(s.GPUMemoryMiB)}, {"Require", s.Topology.Require}, {"Prefer", s.Topology.Prefer}, {"Only on", strings.Join(s.Nodes, ", ")},
			{"Estimate", set(s.Estimate)}, {"Max run", set(s.MaxRun)}, {"Idle timeout", set(s.IdleTimeout)}, {"Lost after", set(s.LostAfter)},
			{"Reuse", s.Reuse}, {"Versions", pinsText(s.Pins)}, {"Image warning", s.ImageWarning},
			{"Resumes", resumesText(s.Checkpoint)},
		}...)
		pairs = append(pairs, laneFacts(s.Overrides)...)
	}
	return slices.Concat(pairs, utilizationFacts(g), [][2]string{
		{"Accepted", t.moment(g.Accepted)}, {"Ended", t.moment(endOf(g))}, {"Attempt", attemptText(g)}, {"Run time", t.runText(g)}, {"Paused", pausedText(g)}, {"Checkpoint", t.savedText(g)},
		{"Warning", checkpointWarning(g)}, {"Warning", preemptionWarning(g)}, {"Note", memberZeroNote(g)},
		{"Avoided nodes", strings.Join(g.AvoidNames, ", ")}, {"Params", paramsText(g.Spec)}, {"Secret env", secretNamesText(g.Spec)},
	})
}

func targetText(g client.Gang) string {
	if g.Target != "" {
		return fmt.Sprintf("%s (then %s)", g.State, g.Target)
	}
	return string(g.State)
}

func gpusText(g client.Gang) string {
	return fmt.Sprint(g.Size()) + shapeText(g)
}

// shapeText says how the GPUs of a gang lie, where it takes several nodes.
func shapeText(g client.Gang) string {
	if g.PerNode <= 0 || g.PerNode >= g.Size() {
		return ""
	}
	if members := g.Size() / g.PerNode; g.Spec != nil && g.Spec.MembersPerNode > 1 {
		return fmt.Sprintf(" (%d members x %d, %d per node)", members, g.PerNode, min(members, g.Spec.MembersPerNode))
	}
	return fmt.Sprintf(" (%d nodes x %d)", g.Size()/g.PerNode, g.PerNode)
}

func atLeast(mib int) string {
	if mib == 0 {
		return ""
	}
	return "at least " + memoryText(mib)
}

func set(d time.Duration) string {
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

// endOf is the end of a gang, not of an attempt after which it goes on.
func endOf(g client.Gang) int64 {
	if !g.State.Terminal() {
		return 0
	}
	return g.Times.Ended
}

// runText is the run time of all attempts, with what the present one has run.
func (t *terminal) runText(g client.Gang) string {
	run := time.Duration(g.RunMillis) * time.Millisecond
	if g.Times.Started != 0 && g.Times.Ended == 0 {
		run += max(0, t.now().Sub(millis(g.Times.Started+g.Times.PausedMillis)))
	}
	if run == 0 {
		return ""
	}
	return duration(run)
}

func pausedText(g client.Gang) string {
	if g.Times.PausedMillis == 0 {
		return ""
	}
	return duration(time.Duration(g.Times.PausedMillis)*time.Millisecond) + " of this attempt, while it had no leader"
}

// savedText is the checkpoint that the next attempt would go on from.
func (t *terminal) savedText(g client.Gang) string {
	s := g.LatestCheckpoint()
	if s == nil {
		return ""
	}
	if !hasCheckpoint(g, t.now()) {
		return "expired (retain)"
	}
	ago := duration(max(0, t.now().Sub(millis(s.At)))) + " ago"
	if s.Evidence != "" {
		ago += " (" + s.Evidence + ")"
	}
	if g.UploadingCheckpoint != nil {
		ago += ", still being uploaded"
	}
	if s.Steps == 0 { // a program that saves on a signal tells no steps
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
	return ellipsis(string(s.Params), 200)
}

// nodesOf returns a gang's nodes, or nil if they are unavailable, as they are to tenants.
func nodesOf(ctx context.Context, c *client.Client, g client.Gang) []client.NodeStatus {
	var nodes []string
	for _, m := range g.Lanes {
		nodes = append(nodes, m.Node)
	}
	answer, err := c.Cluster(ctx, nodes...)
	if err != nil {
		return nil
	}
	return answer.Nodes
}

func domains(nodes []client.NodeStatus) map[string]string {
	out := map[string]string{}
	for _, n := range nodes {
		out[n.ID] = strings.Join(n.Domains, "/")
	}
	return out
}

func placementRows(g client.Gang, domains map[string]string) [][]string {
	rows := [][]string{append([]string{"Member", "Node", "Domain", "GPUs", "Lane", "Lane state", "Allocation"}, telemetryTitles...)}
	for _, m := range g.Lanes {
		rows = append(rows, append([]string{
			fmt.Sprint(m.Member), m.NodeName, domains[m.Node], ranges(m.GPUs),
			shortLane(m.Lane), m.LaneState, short(m.Allocation),
		}, telemetryCells(m.Telemetry)...))
	}
	return rows
}

func startTitle(g client.Gang) string { return fmt.Sprintf("Startup of attempt %d", g.Attempt) }

// startTable shows the parts of a start: when each was reached after the gang
// was accepted, or queued again, and how long it took.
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
	from, begin := "accepted", g.Accepted
	if g.Times.Queued != 0 {
		from, begin = "requeued", g.Times.Queued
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
	return table(rows)
}

func artifactText(a *client.Artifact) string {
	if a == nil {
		return ""
	}
	return keyValues([][2]string{{"Key", a.Key}, {"SHA-256", a.SHA256}, {"Size", bytesText(a.Bytes)}, {"Type", a.ContentType}})
}
