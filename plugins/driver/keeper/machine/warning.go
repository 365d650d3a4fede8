package machine

import (
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
)

// maxWarnings is how many warnings of a run a lane passes on. Each is a line in the leader's log.
const maxWarnings = 8

func (m *Machine) warn(local int, w runner.Warning) {
	if !m.runs(w.Attempt) || m.run.warnings >= maxWarnings && !(w.Class == runner.ClassFlushFailed && m.run.storing) {
		return
	}
	m.run.warnings++
	suspect := m.global(local)
	if w.Rank != nil {
		suspect = uint32(*w.Rank)
	}
	m.report(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Warning{Warning: &linkpb.RunnerWarning{
		Gang: w.Gang, Attempt: uint32(w.Number), Suspect: suspect,
		Class: Clip(w.Class, MaxNameBytes), Message: Clip(w.Message, MaxMessageBytes),
	}}})
}
