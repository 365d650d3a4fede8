package coordinator

import (
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// entry is a gang.
type entry struct {
	rec     gang.Record
	spec    *gang.Spec
	storage storageState
	noSpec  bool // its specification is lost: it cannot run again

	// notBefore ends the pause after a failure; inEngine says whether the engine
	// has it among those that wait.
	notBefore time.Time
	inEngine  bool
	// firstInvalid is zero until a node rejects the config, program or model of its template.
	firstInvalid invalidStart
	// sweep is the last pass over all deadlines that has seen it.
	sweep uint64
	// firstStepCounted is set once the time to first step is measured, or was in an earlier term.
	firstStepCounted bool

	listing      checkpointListing
	verification checkpointVerification

	attempt
}

// run names the present attempt.
func (g *entry) run() Run { return Run{g.rec.ID, g.rec.Attempt} }

// storageState says what the next write of a gang does.
type storageState int

const (
	storageWritten  storageState = iota // update the record
	storageNew                          // create the record and the specification
	storageRedacted                     // overwrite both
	storageDeleted                      // delete both
)
