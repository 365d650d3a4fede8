package coordinator

import (
	"testing"

	"github.com/gangd/gangd/internal/node/runner"
)

// The core imports no protocol, and knows its words all the same.
func TestClassesOfErrorsAreThoseOfTheProtocol(t *testing.T) {
	for ours, theirs := range map[string]string{
		ClassPeerLost: runner.ClassPeerLost, ClassBadCheckpoint: runner.ClassBadCheckpoint,
		ClassCorrupt: runner.ClassCorrupt, ClassDisputed: runner.ClassDisputed, ClassNotFinite: runner.ClassNotFinite,
	} {
		if ours != theirs {
			t.Errorf("the core calls %q what the protocol calls %q", ours, theirs)
		}
	}
}
