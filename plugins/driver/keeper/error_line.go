package keeper

import (
	"regexp"
	"strings"
	"time"
)

// errorBurst is the longest pause between the error reports of one failure. An older exception counts as handled.
const errorBurst = 30 * time.Second

var (
	// pythonException matches the line that ends a traceback, with or without PyTorch's rank prefix.
	pythonException = regexp.MustCompile(`^(\[rank\d+\]: )?[\w.]*(Error|Exception)(:|$)`)
	// workerExit matches torchrun's log line for the first worker that failed.
	workerExit = regexp.MustCompile(`failed \(exitcode: (-?\d+)\) local_rank: \d+`)
)

// errorLine selects the line of a rank's output that best explains its exit. That is the last one, except under
// torchrun and accelerate, whose failure report omits the worker's exception and ends with a row of "=".
type errorLine struct {
	period    int
	exception string    // the first of the latest burst; the others come from peers
	raised    time.Time // the end of that burst
	cause     string    // of the worker exit that the launcher has logged
}

// next takes a non-empty line, and returns what to report if the rank writes no other.
func (e *errorLine) next(now time.Time, l periodLine) periodLine {
	if l.period != e.period {
		*e = errorLine{period: l.period} // earlier lines belong to another gang
	}
	recent := now.Sub(e.raised) <= errorBurst
	switch exit := workerExit.FindStringSubmatch(l.text); {
	case exit != nil && exit[1] == "1" && recent: // Python exits with 1 after an exception
		e.cause = e.exception
	case exit != nil:
		e.cause = "worker " + exit[0]
	case pythonException.MatchString(l.text):
		if !recent {
			e.exception = l.text
		}
		e.raised = now
	case e.cause != "" && strings.Trim(l.text, "=") == "":
		l.text = e.cause
	}
	return l
}

// maxLastLineBytes bounds the line that explains a rank's exit.
const maxLastLineBytes = 300
