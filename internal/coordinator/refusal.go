package coordinator

import "github.com/gangd/gangd/internal/coordinator/failure"

// A runner may exit just after it has refused a gang, when its lane already has the next one.

// trackRefusal remembers a refusal until the lane has completed a step of another run, or has ended one.
func (l *lane) trackRefusal(in keeperWord) {
	switch in := in.(type) {
	case KeeperError:
		if in.Refusal {
			l.refused = in.Run
		}
	case KeeperStep:
		if in.Run != l.refused {
			l.refused = Run{}
		}
	case KeeperEnded:
		if in.Run != l.refused {
			l.refused = Run{}
		}
	}
}

// blameRefusal saves a gang's retry if its lane fails right after it refused another run, at most once per refusal.
func (g *entry) blameRefusal(kind failure.Kind, of *lane) failure.Kind {
	if of == nil || of.refused == (Run{}) || of.refused == g.run() || g.badModel || kind.Verdict().Response != failure.Retry {
		return kind
	}
	of.refused = Run{}
	return failure.AfterRefusal
}
