package simtest

import "time"

// site describes the installation. The zero value has local disks, working templates and no node checks.
type site struct {
	// reliableSwitches is true if model switches never fail at random.
	reliableSwitches bool
	// killGrace is the kill_grace of the template "script", and stepTime the duration of every step. Zero selects the defaults.
	killGrace, stepTime time.Duration
	// templateFaults holds the templates that do not work, keyed by name.
	templateFaults map[string]templateFault
}

// templateFault is a way in which an operator can break a template.
type templateFault int

const (
	templateWorks      templateFault = iota
	templateStopped                  // its Nomad job is stopped
	templateInvalid                  // every node rejects its config
	templateNeverReady               // its runner hangs while it loads
)

// rejectConfig fails a task whose template is invalid.
func (n *node) rejectConfig(al *allocation) {
	al.invalid = true
	n.report(func() { n.w.nomad.taskEnded(al, true, "invalid task config") })
}
