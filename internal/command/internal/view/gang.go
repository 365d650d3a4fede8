package view

import (
	"fmt"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler"
)

// LogsCommand returns the command that shows why a gang failed: "gangd logs", or "nomad alloc status" if its task never
// started. It returns "" if neither applies.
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

// ChangeText describes a gang's state in one line, without the progress that changes at every step.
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
		return WithReason(string(g.State), g.Reason) // the end of an earlier attempt was already printed
	}
	return WithReason(WithReason(string(g.State), g.Why), g.Reason)
}

// WithReason appends a reason to text, unless the reason is empty.
func WithReason(text, reason string) string {
	if reason == "" {
		return text
	}
	return text + ": " + reason
}

// maxPlacementShown is the most members that PlacementText lists.
const maxPlacementShown = 8

// PlacementText lists a gang's nodes and GPU indexes, or its size if it has no lanes.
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
	hasProtocol := HasSteps(g.Progress) // a runner reports steps, and cannot use end_with_member_0
	if len(g.Lanes) == 0 || !g.Lanes[0].Done || g.Spec == nil || g.Spec.EndWithMemberZero || hasProtocol {
		return ""
	}
	return "member 0 has succeeded, but others are still running. If they are workers that never exit, " +
		"submit with end_with_member_0 (gangd_end_with_member_0 in a Nomad job)"
}

// ShortDigest returns the first 12 digits of a model version's digest.
func ShortDigest(digest string) string { return fmt.Sprintf("%.12s", digest) }

// SubmitterText returns a gang's user and token name, such as "first@laptop (ci)", or "" if both are unknown.
func SubmitterText(g client.Gang) string { return UserAndToken(g.User, g.Submitter) }

// UserAndToken names a submitter. Either part may be empty.
func UserAndToken(user, token string) string {
	switch {
	case user == "":
		return token
	case token == "":
		return user
	}
	return fmt.Sprintf("%s (%s)", user, token)
}

// DependencyTable lists the gangs and arrays that a gang depends on, or returns "".
func DependencyTable(g client.Gang) string {
	if g.Spec == nil || len(g.Spec.After) == 0 {
		return ""
	}
	rows := [][]string{{"Gang or array", "Must", "Input", "Done"}}
	for i, d := range g.Spec.After {
		must := "succeed"
		input := d.Input
		done := ""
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

// IsHeld reports whether a gang is waiting because it is held.
func IsHeld(g client.Gang) bool { return g.Wait != nil && g.Wait.Code == client.WaitHeld }

// StateText returns a gang's state, with its queue position if it has one.
func StateText(g client.Gang) string {
	if g.Position > 0 {
		return fmt.Sprintf("%s #%d", g.State, g.Position)
	}
	return string(g.State)
}

// StepText returns the progress as "STEP/STEPS", or "" if it is unknown.
func StepText(p *client.Progress) string {
	if p == nil || p.Steps == 0 {
		return ""
	}
	return fmt.Sprintf("%d/%d", p.Step, p.Steps)
}

// WaitHeading returns the title of the section that shows a gang's wait reason.
func WaitHeading(code client.WaitCode) string {
	switch code {
	case client.WaitBlobStore, client.WaitLastSave:
		return "Waiting"
	case client.WaitNodeSuspect:
		return "Suspect node"
	}
	return "Queue"
}

// whyText returns a gang's status description, or how long it has been idle if it has neither a wait reason nor a warning.
func whyText(g client.Gang) string {
	if g.IdleMillis > 0 && g.Reason == "" && g.IdleWarning == "" {
		return "GPUs idle for " + idleText(g)
	}
	return ganginfo.StatusDescription(&g) // an agent of the previous release does not send it
}

// IsRetrying reports whether g.Why, if set, describes an earlier attempt that the gang has moved past, and not its
// current state.
func IsRetrying(g client.Gang) bool { return ganginfo.IsRetrying(g.State) }

// PositionText returns a gang's queue position, or "" if it has none.
func PositionText(g client.Gang) string {
	if g.Position == 0 {
		return ""
	}
	return fmt.Sprint(g.Position)
}

// TargetText returns a gang's state, with the state that will follow if it is stopping.
func TargetText(g client.Gang) string {
	if g.Target != "" {
		return fmt.Sprintf("%s (then %s)", g.State, g.Target)
	}
	return string(g.State)
}

// ShapeText describes how a gang's GPUs are divided among members and nodes. It returns "" for a single member.
func ShapeText(g client.Gang) string {
	if g.PerNode <= 0 || g.PerNode >= g.Size() {
		return ""
	}
	if members := g.Size() / g.PerNode; g.Spec != nil && g.Spec.MembersPerNode > 1 {
		return fmt.Sprintf(" (%d members x %d, %d per node)", members, g.PerNode, min(members, g.Spec.MembersPerNode))
	}
	return fmt.Sprintf(" (%d nodes x %d)", g.Size()/g.PerNode, g.PerNode)
}

// RunText returns the total run time of all attempts, including the current one.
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

// ShortLane abbreviates a lane ID. It omits the installation's stamp, which is the prefix of all lane IDs.
func ShortLane(id string) string { return display.ShortID(id[strings.IndexByte(id, '-')+1:]) }
