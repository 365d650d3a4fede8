package ranklog

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// endedAttempt returns the record of an attempt and its number of members, or zero values if the gang has no record of it.
func endedAttempt(g *gang.Record, attempt int) (_ gang.Attempt, members int) {
	for _, a := range g.Attempts {
		if a.N == attempt {
			return a, len(a.Members) + a.OmittedMembers
		}
	}
	return gang.Attempt{}, 0
}

// awaitsUploads reports whether an ended attempt has a missing or unfinished log that may still be uploaded.
func awaitsUploads(g *gang.Record, attempt int, logs []memberLog, unfinished bool) bool {
	a, members := endedAttempt(g, attempt)
	if g.Redacted || a.N == 0 || !unfinished && len(logs) >= members {
		return false
	}
	isRecent := func(m memberLog) bool { return time.Since(m.modified) < settledAfter }
	return time.Since(time.UnixMilli(a.Ended)) < settledAfter || slices.ContainsFunc(logs, isRecent)
}

// uploadTimeout returns how long to wait for the rest of an ended attempt's log. The wait is longer if the upload is
// more likely to be slow than lost.
func uploadTimeout(g *gang.Record, attempt int) time.Duration {
	a, _ := endedAttempt(g, attempt)
	if a.Started != 0 && a.Party != gang.PartyNode {
		return slowStoreWait
	}
	return uploadWait
}

// restartedAfterNodeFault reports whether another attempt repeats the work of one whose log may have been lost with its node.
func restartedAfterNodeFault(g *gang.Record, attempt int) bool {
	a, _ := endedAttempt(g, attempt)
	return a.Party == gang.PartyNode && (attempt < g.Attempt || !g.State.Terminal())
}

// gapNotices returns notices for the output of an ended attempt that is not in the store. The reader derives them,
// because a keeper that cannot upload a log cannot upload a notice either.
func (r Reader) gapNotices(g *gang.Record, attempt int, rank *int, stored, unfinished []memberLog) (notices []gang.LogLine) {
	a, members := endedAttempt(g, attempt)
	add := func(firstRank int, text string) {
		if a.N != 0 {
			text += `. Use "nomad alloc logs" and "nomad alloc logs -stderr" on the attempt's allocations, which "gangd status -json" lists.`
		}
		notices = append(notices, gang.LogLine{
			Time: time.UnixMilli(cmp.Or(a.Ended, g.Accepted)).UTC(), Rank: *cmp.Or(rank, &firstRank), Kind: gang.LogDropped,
			Text: text,
		})
	}
	for _, m := range unfinished {
		add(m.firstRank, "the blob store lacks the last output of all ranks on this rank's node")
	}
	expected := members
	if a.Started == 0 { // the attempt never started, so only a member that failed while loading is known to have a log
		expected = 0
		if a.Party == gang.PartyGang && len(a.Members) > 0 && a.Members[0].Allocation != "" {
			expected = min(members, 1)
		}
	}
	unrecorded := len(g.Attempts) > 0 && attempt < g.Attempts[0].N
	if unrecorded { // assume that it had as many members as the oldest recorded attempt
		_, expected = endedAttempt(g, g.Attempts[0].N)
	}
	switch {
	case len(stored) >= expected:
	case len(stored) == 0 && r.logsRemoved(g):
	case rank != nil && slices.ContainsFunc(stored, func(m memberLog) bool { return m.firstRank == *rank }):
	case unrecorded:
		add(0, fmt.Sprintf("the blob store has logs from %d nodes, and the attempt is too old to tell whether more had started", len(stored)))
	default:
		add(0, fmt.Sprintf("the blob store has no log from %d of the attempt's %d nodes", members-len(stored), members))
	}
	return notices
}

// logsRemoved reports whether a gang's logs have been deleted or are due to expire.
func (r Reader) logsRemoved(g *gang.Record) bool {
	return g.Redacted || r.Retention > 0 && g.State.Terminal() && time.Since(time.UnixMilli(g.Times.Ended)) > r.Retention
}
