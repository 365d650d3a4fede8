// Package whatif turns a cluster's own history into scenarios: one of the cluster as it is, and others with changed
// nodes. It summarizes the history and its replays in the same figures, so that they can be compared.
package whatif

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/history"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// History is an exported history.
type History struct {
	history.Setup
	// Start is the start of the period, or the first arrival if that is later.
	Start time.Time
	Sets  []cluster.SubsetSpec
	// Gangs are in order of arrival.
	Gangs []*history.Gang
}

// Read reads the history that was exported for the period from start.
func Read(in io.Reader, start time.Time) (*History, error) {
	h := &History{Start: start}
	lines := json.NewDecoder(in)
	for {
		var line history.Line
		err := lines.Decode(&line)
		switch {
		case errors.Is(err, io.EOF) && !h.Now.IsZero():
			h.sortGangs()
			return h, nil
		case err != nil:
			return nil, fmt.Errorf("the history is incomplete (see the leader's log): %w", err)
		case line.Refusal != "":
			return nil, errors.New(line.Refusal)
		case line.Setup != nil:
			h.Setup = *line.Setup
		case line.Set != nil:
			h.Sets = append(h.Sets, *line.Set)
		case line.Gang != nil:
			h.Gangs = append(h.Gangs, line.Gang)
		}
	}
}

func (h *History) sortGangs() {
	slices.SortFunc(h.Gangs, func(a, b *history.Gang) int {
		return cmp.Or(cmp.Compare(a.Arrived, b.Arrived), cmp.Compare(a.Seq, b.Seq))
	})
	if len(h.Gangs) > 0 && h.Gangs[0].Arrived > h.Start.UnixMilli() {
		h.Start = time.UnixMilli(h.Gangs[0].Arrived).UTC()
	}
}

// Length returns the length of the period.
func (h *History) Length() time.Duration { return h.Now.Sub(h.Start) }

// offset converts Unix milliseconds to the time of a replay. Times before the period become 0.
func (h *History) offset(unixMilli int64) time.Duration {
	return max(0, time.UnixMilli(unixMilli).Sub(h.Start))
}
