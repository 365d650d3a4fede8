package follow

import "time"

// noteDelay avoids a note about members that only take slightly longer than member 0 to finish.
const noteDelay = time.Minute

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
	n.text = text
	if text != "" {
		n.timer = time.AfterFunc(noteDelay, func() { n.show(text) })
	}
}
