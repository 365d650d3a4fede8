package keeper

import (
	"bytes"
	"regexp"
	"strings"
	"time"

	"github.com/gangd/gangd/plugins/driver/keeper/machine"
)

// maxErrorBurstGap is the longest pause between two error messages that belong to one failure. If an exception is
// older than that, the program is assumed to have handled it.
const maxErrorBurstGap = 30 * time.Second

var (
	// pythonException matches the line that ends a traceback, with or without PyTorch's rank prefix.
	pythonException = regexp.MustCompile(`^(\[rank\d+\]: )?[\w.]*(Error|Exception)(:|$)`)
	// workerExit matches torchrun's log line for the first worker that failed.
	workerExit = regexp.MustCompile(`failed \(exitcode: (-?\d+)\) local_rank: \d+`)
)

// errorLine selects the line of a rank's output that best explains its exit. That is the last one, except under
// torchrun and accelerate, whose failure report omits the worker's exception and ends with a row of "=".
type errorLine struct {
	period          int
	exception       string    // the first exception of the latest burst; later ones are the peers' reactions to it
	lastExceptionAt time.Time // when the last exception of that burst was seen
	cause           string    // the cause of the worker exit that the launcher has logged
}

// scan passes the lines of text to next, and returns the result for the last line. found is false if all lines are blank.
func (e *errorLine) scan(now time.Time, period int, text []byte) (_ periodLine, found bool) {
	text = bytes.TrimSpace(text)
	if len(text) == 0 {
		return periodLine{}, false
	}
	processLine := func(line []byte) periodLine {
		return e.next(now, periodLine{period, machine.Clip(string(bytes.TrimSpace(line)), maxLastLineBytes)})
	}
	last := bytes.LastIndexByte(text, '\n') + 1
	if mentionsFailure(text[:last]) {
		for line := range bytes.Lines(text[:last]) {
			if mentionsFailure(line) {
				processLine(line)
			}
		}
	}
	return processLine(text[last:]), true
}

// mentionsFailure is a fast filter. It returns false if neither pythonException nor workerExit can match the text.
func mentionsFailure(text []byte) bool {
	return bytes.Contains(text, []byte("Error")) || bytes.Contains(text, []byte("Exception")) || bytes.Contains(text, []byte("(exitcode: "))
}

// next processes a non-empty line, and returns the line to report if the rank writes nothing more.
func (e *errorLine) next(now time.Time, l periodLine) periodLine {
	if l.period != e.period {
		*e = errorLine{period: l.period} // earlier lines belong to another gang
	}
	recent := now.Sub(e.lastExceptionAt) <= maxErrorBurstGap
	switch exit := workerExit.FindStringSubmatch(l.text); {
	case exit != nil && exit[1] == "1" && recent: // Python exits with 1 after an exception
		e.cause = e.exception
	case exit != nil:
		e.cause = "worker " + exit[0]
	case pythonException.MatchString(l.text):
		if !recent {
			e.exception = l.text
		}
		e.lastExceptionAt = now
	case e.cause != "" && strings.Trim(l.text, "=") == "":
		l.text = e.cause
	}
	return l
}

// maxLastLineBytes limits the length of the line that explains a rank's exit.
const maxLastLineBytes = 300
