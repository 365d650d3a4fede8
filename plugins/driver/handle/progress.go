package handle

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"time"
)

const (
	// progressRetention is how long an allocation's progress is kept after its task has ended, because Nomad may
	// restart the task.
	progressRetention = time.Hour
	// detailInterval is the minimum time between events of one topic, such as a changing queue position.
	detailInterval = 30 * time.Second
	// reasonInterval is the minimum time between events of one state whose reason changes.
	reasonInterval = 5 * time.Second
)

// progress records how much of a gang's output and events an allocation has passed on to Nomad. It is stored as JSON
// under its Go field names.
type progress struct {
	Gang, Cursor string
	Event        event
	// Failure is set once the handle has failed.
	Failure string
	Saved   time.Time
}

// event is a task event. Its topic starts with the gang's state, and a slash.
type event struct {
	Topic, Message string
	At             time.Time
}

// isDue reports whether a new message should be emitted now, given that e was the last event.
func (e event) isDue(topic, message string, now time.Time) bool {
	state, _, _ := strings.Cut(topic, "/")
	lastState, _, _ := strings.Cut(e.Topic, "/")
	switch {
	case message == "" || message == e.Message:
		return false
	case state != lastState:
		return true
	case topic != e.Topic:
		return now.Sub(e.At) >= reasonInterval
	}
	return now.Sub(e.At) >= detailInterval
}

// progressFile is the path of a stored progress. It is in the plugin's state directory, because a job's author
// controls the task directory.
type progressFile string

func progressFileOf(stateDir, allocID string) progressFile {
	return progressFile(filepath.Join(stateDir, "handle-"+filepath.Base(allocID)+".json"))
}

// read returns the stored progress, or the zero value if the file is missing or damaged. The handle then repeats its output.
func (f progressFile) read() (p progress) {
	if content, err := os.ReadFile(string(f)); err != nil || json.Unmarshal(content, &p) != nil {
		return progress{}
	}
	return p
}

func (f progressFile) write(p progress) error {
	content, err := json.Marshal(p)
	if err == nil {
		err = os.MkdirAll(filepath.Dir(string(f)), 0o711)
	}
	if err != nil {
		return err
	}
	return os.WriteFile(string(f), content, 0o600)
}

// pruneOthers removes the files of allocations that ended long ago.
func (f progressFile) pruneOthers(now time.Time) {
	dir := filepath.Dir(string(f))
	entries, _ := os.ReadDir(dir)
	for _, entry := range entries {
		if !entry.Type().IsRegular() || !strings.HasPrefix(entry.Name(), "handle-") {
			continue
		}
		if info, err := entry.Info(); err == nil && now.Sub(info.ModTime()) > progressRetention {
			_ = os.Remove(filepath.Join(dir, entry.Name()))
		}
	}
}
