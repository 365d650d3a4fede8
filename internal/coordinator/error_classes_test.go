package coordinator

import (
	"testing"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/node/runner"
)

// The core does not import the runner protocol, so its error classes are copies that must match.
func TestErrorClasses_MatchRunnerProtocol(t *testing.T) {
	for ours, theirs := range map[string]string{
		msg.ClassPeerLost: runner.ClassPeerLost, msg.ClassBadCheckpoint: runner.ClassBadCheckpoint,
		msg.ClassCorrupt: runner.ClassCorrupt, msg.ClassDisputed: runner.ClassDisputed, msg.ClassNotFinite: runner.ClassNotFinite,
		msg.ClassAmbiguousResume: runner.ClassAmbiguousResume,
	} {
		if ours != theirs {
			t.Errorf("the core's error class is %q, want the runner protocol's %q", ours, theirs)
		}
	}
}
