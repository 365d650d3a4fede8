package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/google/uuid"
)

type phase string

const (
	booting     phase = "booting"
	running     phase = "running"
	reclaimed   phase = "reclaimed" // the machine has not received its termination notice yet
	terminating phase = "terminating"
	terminated  phase = "terminated"
)

type machine struct {
	// ID is also the machine's Nomad node ID. Names are reused, but IDs are not.
	ID          string    `json:"id"`
	Name        string    `json:"name"`
	Phase       phase     `json:"phase"`
	LaunchedAt  time.Time `json:"launched_at"`
	TerminateAt time.Time `json:"terminate_at,omitzero"`
}

// state is the content of a group's state.json, which lets its machines survive a restart of the Autoscaler.
type state struct {
	// Size is the desired number of machines.
	Size int `json:"size"`
	// Ordered is the total number of machines that were ever requested, which is the sum of all increases of Size.
	Ordered  int       `json:"ordered"`
	Machines []machine `json:"machines"`
}

func loadState(path string) (s state, err error) {
	content, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return s, s.save(path)
	}
	if err != nil {
		return s, err
	}
	if err := json.Unmarshal(content, &s); err != nil {
		return s, fmt.Errorf("%s: %w", path, err)
	}
	return s, nil
}

func (s *state) save(path string) error {
	content, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		return err
	}
	if err := os.WriteFile(path+".new", append(content, '\n'), 0o644); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// launch adds machines with unused names, up to the group's size and the stock.
func (s *state) launch(now time.Time, names []string, stock int) {
	for _, name := range names {
		used := slices.ContainsFunc(s.Machines, func(m machine) bool { return m.Name == name })
		if !used && len(s.Machines) < min(s.Size, stock) {
			s.Machines = append(s.Machines, machine{ID: uuid.NewString(), Name: name, Phase: booting, LaunchedAt: now})
		}
	}
}

// reclaim schedules the termination of the current machines. It keeps the group's size, so they are replaced when
// there is stock.
func (s *state) reclaim(at time.Time) {
	for i := range s.Machines {
		switch m := &s.Machines[i]; m.Phase {
		case booting:
			m.Phase = terminating
		case running:
			m.Phase = reclaimed
			m.TerminateAt = at
		}
	}
}

// remove lowers the size by one for each of the machines that still exists.
func (s *state) remove(ids []string) {
	for i := range s.Machines {
		if m := &s.Machines[i]; slices.Contains(ids, m.ID) {
			m.Phase = terminating
			m.TerminateAt = time.Time{}
			s.Size = max(0, s.Size-1)
		}
	}
}
