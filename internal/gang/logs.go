package gang

import "time"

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
