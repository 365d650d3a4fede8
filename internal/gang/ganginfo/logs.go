package ganginfo

import (
	"errors"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// MaxLogTail is the highest LogQuery.Tail.
const MaxLogTail = 100_000

// ErrLogCursor is returned for a cursor that did not come from the same query.
var ErrLogCursor = errors.New("invalid log cursor")

// LogPage is a limited number of consecutive lines from one attempt, sorted by time.
type LogPage struct {
	Attempt int
	Lines   []gang.LogLine
	// Unfinished has the current text of lines that have no newline yet, and that follow Lines. Each is valid until
	// its rank writes another line of the same kind.
	Unfinished []gang.LogLine
	Cursor     string
	// More means that further lines are available, so the caller should request the next page immediately.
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
