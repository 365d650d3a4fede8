package coordinator

import (
	"errors"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

func TestAKeyIsKeptUntilAllItsGangsAreArchived(t *testing.T) {
	spec := simSpec(8, 8)
	spec.Submission = &gang.Submission{Key: "k"}
	table := newGangTable()
	a, b := newEntry(spec, gang.SeqStep, time.Time{}), newEntry(spec, 2*gang.SeqStep, time.Time{})
	table.insert(a)
	table.insert(b)
	table.remove(a)
	if _, err := table.byKey.replay([]gang.Spec{spec, spec}); !errors.Is(err, gang.ErrTerminal) {
		t.Errorf("partly archived: %v", err)
	}
	if table.remove(b); len(table.byKey) != 0 {
		t.Errorf("keys left: %v", table.byKey)
	}
}
