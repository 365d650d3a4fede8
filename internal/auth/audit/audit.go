// Package audit writes down who did what: one JSON object a line, in a file of its own
// that is bounded, or in the agent's log.
package audit

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// Entry is one request that changed something, or that was refused.
type Entry struct {
	Time time.Time `json:"time"`
	// Request is its ID, which the answer has as X-Request-Id.
	Request string `json:"request,omitempty"`
	// Token is the ID of the one that it came with, and Role, Tenant and Node are of that;
	// all are empty where there was none that is valid.
	Token  string `json:"token,omitempty"`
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
	Status int `json:"status"`
}

// Log is where entries go. It is safe for use by many goroutines.
type Log struct {
	path     string
	maxBytes int64
	keep     int
	log      hclog.Logger

	mu     sync.Mutex
	file   *os.File // nil: the agent's log
	bytes  int64
	failed bool
}

// ToLog writes into the agent's log.
func ToLog(log hclog.Logger) *Log { return &Log{log: log} }

// Open appends to a file. When that has maxBytes it becomes PATH.1, that one PATH.2, and
// so on; keep of them stay.
func Open(path string, maxBytes int64, keep int, log hclog.Logger) (*Log, error) {
	l := &Log{path: path, maxBytes: maxBytes, keep: keep, log: log}
	if err := l.open(); err != nil {
		return nil, fmt.Errorf("open the audit log: %w: change audit.path, or let gangd write there", err)
	}
	return l, nil
}

func (l *Log) open() error {
	file, err := os.OpenFile(l.path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	info, err := file.Stat()
	if err != nil {
		return errors.Join(err, file.Close())
	}
	l.file, l.bytes = file, info.Size()
	return nil
}

// Write notes one entry. Where the file cannot be written it goes into the agent's log.
func (l *Log) Write(e Entry) {
	line, err := json.Marshal(e)
	if err != nil {
		l.log.Error("an audit entry cannot be encoded", "error", err)
		return
	}
	if l.path == "" {
		l.log.Info(string(line))
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err = l.append(append(line, '\n')); err != nil {
		l.log.Info(string(line))
	}
	if err != nil && !l.failed {
		l.log.Error("the audit log cannot be written: its entries are here until it can", "path", l.path, "error", err)
	}
	l.failed = err != nil
}

func (l *Log) append(line []byte) error {
	if l.file == nil {
		if err := l.open(); err != nil {
			return err
		}
	}
	if l.bytes > 0 && l.bytes+int64(len(line)) > l.maxBytes {
		if err := l.rotate(); err != nil {
			return err
		}
	}
	n, err := l.file.Write(line)
	l.bytes += int64(n)
	return err
}

// rotate begins another file. Where it fails, the next entry tries again.
func (l *Log) rotate() error {
	err := l.file.Close()
	l.file = nil
	for n := l.keep; n > 0 && err == nil; n-- {
		if err = os.Rename(l.numbered(n-1), l.numbered(n)); errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
	}
	if l.keep == 0 && err == nil {
		err = os.Remove(l.path)
	}
	if err != nil {
		return err
	}
	return l.open()
}

func (l *Log) numbered(n int) string {
	if n == 0 {
		return l.path
	}
	return filepath.Clean(l.path) + fmt.Sprintf(".%d", n)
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
