package view

import (
	"fmt"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/scheduler"
)

// LogsCommand is the line to type for the log of the member that made a gang fail, or for
// Nomad's own words where its task never started; empty where there is neither.
func LogsCommand(g client.Gang) string {
	a := g.EndedAttempt()
	if g.State != client.Failed || a == nil || a.Why == "" || len(a.Members) == 0 || a.Members[0].Allocation == "" {
		return ""
	}
	if g.Times.Admitted == 0 && g.Times.Started == 0 {
		return "nomad alloc status " + display.ShortID(a.Members[0].Allocation)
	}
	return "gangd logs " + g.ID
}

// ChangeText says in a line where a gang stands, without what changes at
// every step.
func ChangeText(g client.Gang) string {
	switch g.State {
	case client.Queued, client.Reserved:
		text := string(g.State)
		if g.Position > 0 {
			text += fmt.Sprintf(" at position %d", g.Position)
		}
		if why := whyText(g); why != "" {
			text += ": " + why
		}
		if strings.Contains(g.Reason, scheduler.AwaitsRecovery) {
			text += `; "gangd nodes NAME" says why they are unavailable`
		}
		return text
	case client.Launching:
		return WithReason("launching on "+PlacementText(g), g.Reason)
	case client.Running, client.Finishing:
		return WithReason(string(g.State), g.Reason) // what ended an earlier attempt was told then
	}
	return WithReason(WithReason(string(g.State), g.Why), g.Reason)
}

func WithReason(text, reason string) string {
	if reason == "" {
		return text
	}
	return text + ": " + reason
}

// maxPlacementShown bounds the nodes that a line names.
const maxPlacementShown = 8

func PlacementText(g client.Gang) string {
	var parts []string
	for i, m := range g.Lanes {
		if i == maxPlacementShown {
			parts = append(parts, fmt.Sprintf("and %d more members", len(g.Lanes)-i))
			break
		}
		parts = append(parts, fmt.Sprintf("%s[%s]", m.NodeName, display.Ranges(m.GPUs)))
	}
	if len(parts) == 0 {
		return display.Count(g.GPUs, "GPU") + ShapeText(g)
	}
	return strings.Join(parts, " ")
}

// MemberZeroNote explains why a gang is still running after member 0 has exited, or returns "".
func MemberZeroNote(g client.Gang) string {
	hasProtocol := HasSteps(g.Progress) // end_with_member_0 would be refused
	if len(g.Lanes) == 0 || !g.Lanes[0].Done || g.Spec == nil || g.Spec.EndWithMemberZero || hasProtocol {
		return ""
	}
	return "member 0 has succeeded, but others are still running. If they are workers that never exit, " +
		"submit with end_with_member_0 (gangd_end_with_member_0 in a Nomad job)"
}

func ShortDigest(digest string) string { return fmt.Sprintf("%.12s", digest) }

// SubmitterText names a gang's user and token, such as "first@laptop (ci)". It is empty if that is unknown.
func SubmitterText(g client.Gang) string {
	switch {
	case g.User == "":
		return g.Submitter
	case g.Submitter == "":
		return g.User
	}
	return fmt.Sprintf("%s (%s)", g.User, g.Submitter)
}

func DependencyTable(g client.Gang) string {
	if g.Spec == nil || len(g.Spec.After) == 0 {
		return ""
	}
	rows := [][]string{{"Gang or array", "Must", "Input", "Done"}}
	for i, d := range g.Spec.After {
		must, input, done := "succeed", d.Input, ""
		if d.AnyOutcome {
			must = "end"
		}
		if d.Thumbnail {
			input += " (thumbnail)"
		}
		if g.Unblocked != 0 {
			done = "all"
		} else if i < len(g.Dependencies) {
			done = fmt.Sprintf("%d/%d", g.Dependencies[i].Met, g.Dependencies[i].Size)
		}
		rows = append(rows, []string{d.Gang, must, input, done})
	}
	return display.Table(rows)
}

func IsHeld(g client.Gang) bool { return g.Wait != nil && g.Wait.Code == client.WaitHeld }

func StateText(g client.Gang) string {
	if g.Position > 0 {
		return fmt.Sprintf("%s #%d", g.State, g.Position)
	}
	return string(g.State)
}

func StepText(p *client.Progress) string {
	if p == nil || p.Steps == 0 {
		return ""
	}
	return fmt.Sprintf("%d/%d", p.Step, p.Steps)
}

// WaitHeading titles the section with a gang's wait reason.
func WaitHeading(code client.WaitCode) string {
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
	case g.Why != "" && IsRetrying(g):
		return "last attempt ended: " + g.Why
	}
	return g.Why
}

// IsRetrying tells that what a gang says of itself ended its last attempt, and it
// goes on.
func IsRetrying(g client.Gang) bool {
	switch g.State {
	case client.Queued, client.Reserved, client.Launching, client.Running, client.Finishing, client.Succeeded:
		return true
	}
	return false
}

func PositionText(g client.Gang) string {
	if g.Position == 0 {
		return ""
	}
	return fmt.Sprint(g.Position)
}

func TargetText(g client.Gang) string {
	if g.Target != "" {
		return fmt.Sprintf("%s (then %s)", g.State, g.Target)
	}
	return string(g.State)
}

// ShapeText says how the GPUs of a gang lie, where it takes several nodes.
func ShapeText(g client.Gang) string {
	if g.PerNode <= 0 || g.PerNode >= g.Size() {
		return ""
	}
	if members := g.Size() / g.PerNode; g.Spec != nil && g.Spec.MembersPerNode > 1 {
		return fmt.Sprintf(" (%d members x %d, %d per node)", members, g.PerNode, min(members, g.Spec.MembersPerNode))
	}
	return fmt.Sprintf(" (%d nodes x %d)", g.Size()/g.PerNode, g.PerNode)
}

// RunText is the run time of all attempts, with what the present one has run.
func RunText(t *terminal.Terminal, g client.Gang) string {
	run := time.Duration(g.RunMillis) * time.Millisecond
	if g.Times.Started != 0 && g.Times.Ended == 0 {
		run += max(0, t.Now().Sub(display.UnixMilli(g.Times.Started+g.Times.PausedMillis)))
	}
	if run == 0 {
		return ""
	}
	return display.Duration(run)
}

// ShortLane omits the installation's stamp, with which all lane IDs begin.
func ShortLane(id string) string { return display.ShortID(id[strings.IndexByte(id, '-')+1:]) }
