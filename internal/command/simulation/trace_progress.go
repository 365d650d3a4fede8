package simulation

import (
	"fmt"
	"io"
	"time"

	"github.com/gangd/gangd/internal/sim"
)

const traceProgressInterval = 5 * time.Second

// traceProgress returns an observer of one simulation that prints a line at intervals.
func traceProgress(w io.Writer, now func() time.Time, label string, jobs int) func(sim.Record) error {
	last := now()
	ended := 0
	return func(r sim.Record) error {
		switch r.Fact.(type) {
		case sim.Finished, sim.Rejected:
			if !sim.IsWarmup(r.Gang) {
				ended++
			}
		}
		if t := now(); t.Sub(last) >= traceProgressInterval {
			last = t
			fmt.Fprintf(w, "%s: %d of %d jobs ended, %s simulated.\n", label, ended, jobs, r.At.Round(time.Second))
		}
		return nil
	}
}
