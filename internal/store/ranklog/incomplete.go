package ranklog

import (
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// endedAttempt returns the record of an attempt and its number of members, or zeros if none is kept.
func endedAttempt(g *gang.Record, attempt int) (_ gang.Attempt, members int) {
	for _, a := range g.Attempts {
		if a.N != attempt {
			continue
		}
		if attempt == g.Attempt {
			members = len(g.Members)
		}
		return a, max(members, len(a.Members)+a.OmittedMembers) // older records lack OmittedMembers
	}
	return gang.Attempt{}, 0
}

// awaitsUploads reports whether a recently ended attempt has a log that is missing or unfinished.
func awaitsUploads(g *gang.Record, attempt, logs int, unfinished bool) bool {
	a, members := endedAttempt(g, attempt)
	return (unfinished || logs < members) && time.Since(time.UnixMilli(a.Ended)) < settledAfter
}

// gaps returns notices for the output of an ended attempt that is not in the store. The reader
// derives them, because a keeper that cannot upload a log cannot upload a notice either.
func (r Reader) gaps(g *gang.Record, attempt, logs int, unfinished []member) (notices []gang.LogLine) {
	add := func(rank int, what string) {
		text := what + `. Try again later, or use "nomad alloc logs" on the lane's allocation.`
		notices = append(notices, gang.LogLine{Time: time.Now().UTC(), Rank: rank, Kind: gang.LogDropped, Text: text})
	}
	for _, m := range unfinished {
		add(m.firstRank, "the end of this node's log is not in the blob store")
	}
	a, members := endedAttempt(g, attempt)
	expired := logs == 0 && r.Retention > 0 && g.State.Terminal() && time.Since(time.UnixMilli(a.Ended)) > r.Retention
	if a.Started != 0 && logs < members && !expired && !g.Redacted {
		add(0, fmt.Sprintf("the blob store has no log from %d of %d nodes", members-logs, members))
	}
	return notices
}
