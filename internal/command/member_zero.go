package command

import (
	"time"

	"github.com/gangd/gangd/gangd/client"
)

// noteDelay keeps submit quiet about members that only take a little longer to finish.
const noteDelay = time.Minute

// memberZeroNote explains why a gang is still running after member 0 has exited, or returns "".
func memberZeroNote(g client.Gang) string {
	hasProtocol := hasSteps(g.Progress) // end_with_member_0 would be refused
	if len(g.Lanes) == 0 || !g.Lanes[0].Done || g.Spec == nil || g.Spec.EndWithMemberZero || hasProtocol {
		return ""
	}
	return "member 0 has succeeded, but others are still running. If they are workers that never exit, " +
		"submit with end_with_member_0 (gangd_end_with_member_0 in a Nomad job)"
}

// delayedNote shows a text once it has applied for noteDelay.
type delayedNote struct {
	show  func(string)
	text  string
	timer *time.Timer
}

// set replaces the text. An empty one is not shown.
func (n *delayedNote) set(text string) {
	if text == n.text {
		return
	}
	if n.timer != nil {
		n.timer.Stop()
	}
	if n.text = text; text != "" {
		n.timer = time.AfterFunc(noteDelay, func() { n.show(text) })
	}
}
