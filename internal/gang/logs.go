package gang

import "time"

// LogKind is the source of a log line.
type LogKind string

const (
	LogStdout LogKind = "stdout"
	LogStderr LogKind = "stderr"
	// LogFailed records that a rank reported an error or exited with a nonzero status.
	LogFailed LogKind = "failed"
	// LogKilled records that a rank was killed by a signal that came neither from the rank itself nor from gangd.
	LogKilled LogKind = "killed"
	// LogPeerLost records that a rank gave up because another one failed.
	LogPeerLost LogKind = "peer_lost"
	// LogDropped is a placeholder for lines that were dropped at the size limit, or were not uploaded. It is not stored.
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
