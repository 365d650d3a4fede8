// Package handle runs the tasks that represent gangs in their users' Nomad jobs. A handle has no process: it relays
// the gang's state and output from the leader, and exits as the gang does.
package handle

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/nomad/plugin"
)

// Link is the connection to the leader. Query works only while Run is running.
type Link struct {
	Run   func(context.Context)
	Query func(context.Context, *linkpb.HandleQuery) (*linkpb.HandleStatus, error)
}

// Set holds the handles of a node. It runs the link only while it has at least one handle.
type Set struct {
	link Link
	emit func(plugin.TaskEvent)
	log  hclog.Logger

	mu      sync.Mutex
	tasks   map[string]*Task
	endLink context.CancelFunc
}

// NewSet returns an empty set, whose tasks pass their events to emit.
func NewSet(link Link, emit func(plugin.TaskEvent), log hclog.Logger) *Set {
	return &Set{link: link, emit: emit, log: log, tasks: make(map[string]*Task)}
}

// Start starts a handle. It returns an error if the allocation's gang has already failed. Nomad does not retry after
// such an error, which avoids restarts that could only repeat the result.
func (s *Set) Start(config plugin.TaskConfig, stateDir string, now time.Time) error {
	file := progressFileOf(stateDir, config.AllocID)
	if failure := file.read().Failure; failure != "" {
		return errors.New(failure)
	}
	s.Recover(config, stateDir, now)
	return nil
}

// Recover resumes a handle where the previous plugin process left off.
func (s *Set) Recover(config plugin.TaskConfig, stateDir string, startedAt time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.tasks[config.ID] != nil {
		return
	}
	if len(s.tasks) == 0 {
		ctx, cancel := context.WithCancel(context.Background())
		s.endLink = cancel
		go s.link.Run(ctx)
	}
	ctx, cancel := context.WithCancel(context.Background())
	t := &Task{set: s, config: config, startedAt: startedAt, file: progressFileOf(stateDir, config.AllocID), cancel: cancel, done: make(chan struct{})}
	s.tasks[config.ID] = t
	go t.run(ctx)
}

// Find returns the handle with a task ID, or nil if the task is not a handle.
func (s *Set) Find(id string) *Task {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.tasks[id]
}

// Destroy stops a handle, and removes it from the set.
func (s *Set) Destroy(t *Task) {
	t.cancel()
	<-t.done
	t.file.pruneOthers(time.Now())
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.tasks, t.config.ID)
	if len(s.tasks) == 0 {
		s.endLink()
	}
}
