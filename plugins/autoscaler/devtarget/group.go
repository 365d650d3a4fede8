package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
)

// host starts and stops machines. Its methods are idempotent.
type host interface {
	boot(machine) error
	notify(machine) error
	terminate(machine) error
}

// group keeps a number of machines running, like a cloud's instance group.
type group struct {
	dir   string
	names []string
	host  host
	log   hclog.Logger

	// mu serializes updates, which may block while machines start or stop. Readers take no lock, and load current.
	mu      sync.Mutex
	current atomic.Pointer[state]
}

// openGroup loads a group whose directory has machines/NAME.hcl for each possible machine.
func openGroup(dir string, h host, log hclog.Logger) (*group, error) {
	g := &group{dir: dir, host: h, log: log}
	entries, err := os.ReadDir(filepath.Join(dir, "machines"))
	if err != nil {
		return nil, err
	}
	for _, entry := range entries {
		if name, ok := strings.CutSuffix(entry.Name(), ".hcl"); ok {
			g.names = append(g.names, name)
		}
	}
	s, err := loadState(g.statePath())
	if err != nil {
		return nil, err
	}
	g.current.Store(&s)
	return g, nil
}

func (g *group) statePath() string { return filepath.Join(g.dir, "state.json") }

func (g *group) size() int { return g.current.Load().Size }

// inServiceIDs returns the IDs of the machines that a scale-in may remove.
func (g *group) inServiceIDs() (ids []string) {
	for _, m := range g.current.Load().Machines {
		if m.Phase == running {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// update applies change to a copy of the state, and stores the copy if it differs from the current state.
func (g *group) update(change func(*state)) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	old := g.current.Load()
	s := *old
	s.Machines = slices.Clone(s.Machines)
	change(&s)
	if s.Size == old.Size && slices.Equal(s.Machines, old.Machines) {
		return nil
	}
	g.current.Store(&s)
	return s.save(g.statePath())
}

func (g *group) grow(size int) error {
	if size > len(g.names) {
		return fmt.Errorf("size %d exceeds the group's maximum of %d", size, len(g.names))
	}
	return g.update(func(s *state) {
		added := max(0, size-s.Size)
		s.Size += added
		s.Ordered += added
	})
}

// remove terminates machines without replacing them.
func (g *group) remove(now time.Time, ids []string) error {
	if err := g.update(func(s *state) { s.remove(ids) }); err != nil {
		return err
	}
	return g.reconcile(now)
}

// run reconciles the group at each interval, and never returns. It logs a persistent error only once.
func (g *group) run(interval time.Duration) {
	var lastErr error
	for range time.Tick(interval) {
		err := g.reconcile(time.Now())
		if err != nil && (lastErr == nil || err.Error() != lastErr.Error()) {
			g.log.Error("failed to reconcile the group", "error", err)
		}
		lastErr = err
	}
}

// reconcile applies the controls and advances each machine. It stores new machines before it starts them, so that a
// restart loses none.
func (g *group) reconcile(now time.Time) error {
	c, err := takeControls(g.dir)
	if err != nil {
		return err
	}
	err = g.update(func(s *state) {
		if c.noticePeriod != noReclaim {
			s.reclaim(now.Add(c.noticePeriod))
		}
		s.launch(now, g.names, c.stock)
	})
	if err != nil {
		return err
	}
	var failures []error
	err = g.update(func(s *state) {
		failures = make([]error, len(s.Machines))
		var wg sync.WaitGroup
		for i := range s.Machines {
			wg.Go(func() { failures[i] = g.advance(&s.Machines[i], now, c.bootDelay) })
		}
		wg.Wait()
		s.Machines = slices.DeleteFunc(s.Machines, func(m machine) bool { return m.Phase == terminated })
	})
	return errors.Join(append(failures, err)...)
}

// advance moves a machine to its next phase, if that is due.
func (g *group) advance(m *machine, now time.Time, bootDelay time.Duration) error {
	switch {
	case m.Phase == booting && now.Sub(m.LaunchedAt) >= bootDelay:
		if err := g.host.boot(*m); err != nil {
			m.Phase = terminating
			return err
		}
		m.Phase = running
	case m.Phase == reclaimed:
		if err := g.host.notify(*m); err != nil {
			return err
		}
		m.Phase = terminating
	case m.Phase == terminating && !now.Before(m.TerminateAt):
		if err := g.host.terminate(*m); err != nil {
			return err
		}
		m.Phase = terminated
	default:
		return nil
	}
	g.log.Info("machine is "+string(m.Phase), "name", m.Name, "node_id", m.ID)
	return nil
}
