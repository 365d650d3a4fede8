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

// Entry records one request that changed something or was refused.
type Entry struct {
	Time time.Time `json:"time"`
	// Request is the request's ID, which the response carries as X-Request-Id.
	Request string `json:"request,omitempty"`
	// Token is the ID of the request's token. Name, Role, Tenant and Node are copied from that token. All five are
	// empty if the request had no valid token.
	Token  string `json:"token,omitempty"`
	Name   string `json:"name,omitempty"`
	Role   string `json:"role,omitempty"`
	Tenant string `json:"tenant,omitempty"`
	Node   string `json:"node,omitempty"`
	// Address is the connection's remote address. For is the client on whose behalf the peer claims to act.
	// Forwarding agents set it, but so can anyone else.
	Address string `json:"address"`
	For     string `json:"for,omitempty"`
	// For a refused node connection, Method is LINK, Path is empty, and Why holds the reason.
	Method string `json:"method"`
	Path   string `json:"path,omitempty"`
	Why    string `json:"why,omitempty"`
	// Touched lists the gangs and tokens that the request created.
	Touched []string `json:"touched,omitempty"`
	// Status is the HTTP status code. Link entries use 401 and 403 with their HTTP meanings.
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
	// Error is the reason why the request was denied, or why the session ended without an exit code.
	Error string `json:"error,omitempty"`
}

// ExecEvent is the stage of an Exec request that an entry records.
type ExecEvent string

// The valid values of ExecEvent.
const (
	ExecDenied  ExecEvent = "denied"
	ExecStarted ExecEvent = "started"
	ExecEnded   ExecEvent = "ended"
)

// Log writes audit entries to a file or to the agent's log. It is safe for concurrent use.
type Log struct {
	log hclog.Logger

	mu              sync.Mutex
	file            *logfile.Writer // if nil, entries go to the agent's log
	lastWriteFailed bool
}

// ToLog returns a Log that writes to the agent's log.
func ToLog(log hclog.Logger) *Log { return &Log{log: log} }

// Open returns a Log that appends to a file. When the file reaches maxBytes, it is renamed to PATH.1, PATH.1 to
// PATH.2, and so on. At most keep rotated files are retained.
func Open(path string, maxBytes int64, keep int, log hclog.Logger) (*Log, error) {
	l := &Log{file: &logfile.Writer{Path: path, MaxBytes: maxBytes, Backups: keep}, log: log}
	if err := l.file.Open(); err != nil {
		return nil, fmt.Errorf("open the audit log: %w: change audit.path, or give gangd write permission", err)
	}
	return l, nil
}

// Write records one entry. If the file cannot be written, the entry goes to the agent's log.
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
	if err != nil && !l.lastWriteFailed {
		l.log.Error("failed to write the audit log; logging entries here until it recovers", "path", l.file.Path, "error", err)
	}
	l.lastWriteFailed = err != nil
}

// Close closes the file.
func (l *Log) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.file == nil {
		return nil
	}
	return l.file.Close()
}
