// Package audit writes the audit log as JSON lines, to a rotated file or the agent's log.
package audit

import (
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/store/logfile"
)

// Entry is one request that changed something, or that was refused.
type Entry struct {
	Time time.Time `json:"time"`
	// Request is its ID, which the answer has as X-Request-Id.
	Request string `json:"request,omitempty"`
	// Token is the ID of the one that it came with, and Name, Role, Tenant and Node are of that;
	// all are empty where there was none that is valid.
	Token  string `json:"token,omitempty"`
	Name   string `json:"name,omitempty"`
	Role   string `json:"role,omitempty"`
	Tenant string `json:"tenant,omitempty"`
	Node   string `json:"node,omitempty"`
	// Address is where the connection came from; For is who that says it speaks for, as
	// an agent that forwards does, and anybody may.
	Address string `json:"address"`
	For     string `json:"for,omitempty"`
	// Method is LINK, and Path empty, where a node was refused, for the reason in Why.
	Method string `json:"method"`
	Path   string `json:"path,omitempty"`
	Why    string `json:"why,omitempty"`
	// Touched are the gangs and tokens that were made.
	Touched []string `json:"touched,omitempty"`
	// Status is that of HTTP; on the link, 401 and 403 as there.
	Status int   `json:"status"`
	Exec   *Exec `json:"exec,omitempty"`
}

// Exec describes a request to run a command in a lane, or to forward one of its ports. A session has two entries with the same Request.
type Exec struct {
	Event    ExecEvent `json:"event"`
	Gang     string    `json:"gang,omitempty"`
	Attempt  int       `json:"attempt,omitempty"`
	Member   int       `json:"member"`
	Command  []string  `json:"command,omitempty"`
	Port     uint16    `json:"port,omitempty"`
	ExitCode *int      `json:"exit_code,omitempty"`
	// Error says why it was denied, or ended without an exit code.
	Error string `json:"error,omitempty"`
}

// ExecEvent is what happened to such a request.
type ExecEvent string

// The events.
const (
	ExecDenied  ExecEvent = "denied"
	ExecStarted ExecEvent = "started"
	ExecEnded   ExecEvent = "ended"
)

// Log is where entries go. It is safe for use by many goroutines.
type Log struct {
	log hclog.Logger

	mu     sync.Mutex
	file   *logfile.Writer // nil: the agent's log
	failed bool
}

// ToLog writes into the agent's log.
func ToLog(log hclog.Logger) *Log { return &Log{log: log} }

// Open appends to a file. When that has maxBytes it becomes PATH.1, that one PATH.2, and
// so on; keep of them stay.
func Open(path string, maxBytes int64, keep int, log hclog.Logger) (*Log, error) {
	l := &Log{file: &logfile.Writer{Path: path, MaxBytes: maxBytes, Backups: keep}, log: log}
	if err := l.file.Open(); err != nil {
		return nil, fmt.Errorf("open the audit log: %w: change audit.path, or give gangd write permission", err)
	}
	return l, nil
}

// Write notes one entry. Where the file cannot be written it goes into the agent's log.
func (l *Log) Write(e Entry) {
	line, err := json.Marshal(e)
	if err != nil {
		l.log.Error("failed to encode an audit entry", "error", err)
		return
	}
	if l.file == nil {
		l.log.Info(string(line))
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	_, err = l.file.Write(append(line, '\n'))
	if err != nil {
		l.log.Info(string(line))
	}
	if err != nil && !l.failed {
		l.log.Error("failed to write the audit log; logging entries here until it recovers", "path", l.file.Path, "error", err)
	}
	l.failed = err != nil
}

// Close ends the file.
func (l *Log) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.file == nil {
		return nil
	}
	return l.file.Close()
}
