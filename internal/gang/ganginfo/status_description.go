package ganginfo

import "github.com/gangd/gangd/gangd/client"

// StatusDescription returns the reason that lists show beside a gang's state: its idle warning, or else its wait
// reason, or else why it or its last attempt ended. "gangd status" and the console both show it.
func StatusDescription(g *client.Gang) string {
	switch {
	case g.IdleWarning != "":
		return g.IdleWarning
	case g.Reason != "":
		return g.Reason
	case IsRetrying(g.State):
		return LastAttemptText(g)
	}
	return g.Why
}

// LastAttemptText says why a gang's previous attempt ended. It returns "" unless the gang has moved past an attempt.
func LastAttemptText(g *client.Gang) string {
	if g.Why == "" || !IsRetrying(g.State) {
		return ""
	}
	return "last attempt ended: " + g.Why
}

// IsRetrying reports whether the stop reason of a gang in this state, if it has one, describes an earlier attempt and
// not the state itself.
func IsRetrying(state client.State) bool {
	switch state {
	case client.Queued, client.Reserved, client.Launching, client.Running, client.Finishing, client.Succeeded:
		return true
	}
	return false
}
