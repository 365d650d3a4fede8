package gang

import (
	"errors"
	"time"
)

// LogKind is the source of a log line.
type LogKind string

const (
	LogStdout LogKind = "stdout"
	LogStderr LogKind = "stderr"
	// LogFailed records that a rank reported an error or exited with a nonzero status.
	LogFailed LogKind = "failed"
	// LogKilled records that a rank died of a signal that neither it nor gangd sent.
	LogKilled LogKind = "killed"
	// LogPeerLost records that a rank gave up because another one failed.
	LogPeerLost LogKind = "peer_lost"
	// LogDropped stands in for lines that were dropped at the size limit, or not uploaded. It is not stored.
	LogDropped LogKind = "dropped"
)

// LogLine is one line of a rank's output, or an event in the rank's life.
type LogLine struct {
	// Time is when the keeper read the line, by its node's clock.
	Time time.Time
	Rank int
	Kind LogKind
	Text string
	// Partial means that no newline followed the text.
	Partial bool
}

// MaxLogTail is the highest LogQuery.Tail.
const MaxLogTail = 100_000

// ErrLogCursor is returned for a cursor that did not come from the same query.
var ErrLogCursor = errors.New("invalid log cursor")

// LogQuery selects lines of a gang.
type LogQuery struct {
	// Attempt is 0 to start at the latest attempt and continue with those that follow.
	Attempt int
	// Rank is nil for all ranks.
	Rank *int
	// Cursor is the previous page's Cursor, or empty.
	Cursor string
	// Tail, if set, starts at the attempt's last *Tail lines. It has no effect with a Cursor.
	Tail *int
}

// LogPage is a bounded run of lines from one attempt, ordered by time.
type LogPage struct {
	Attempt int
	Lines   []LogLine
	// Unfinished has the current text of lines that have no newline yet, and that follow Lines. Each is valid until
	// its rank writes another line of the same kind.
	Unfinished []LogLine
	Cursor     string
	// More means that the next page should be requested at once.
	More bool
	// Complete means that no line will ever follow.
	Complete bool
	// LinesMissing means that Lines has a LogDropped notice. A notice about a failed node does not count if another
	// attempt repeats the work.
	LinesMissing bool
}

// RankFailure describes the rank that failed first in an attempt.
type RankFailure struct {
	Rank int
	Time time.Time
	// Message is how the rank ended. It is empty if gangd stopped the rank before it could exit.
	Message string
	// Traceback is the rank's crash report, or else the end of its stderr.
	Traceback []string
}
