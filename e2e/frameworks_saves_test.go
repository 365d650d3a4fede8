package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// interruptedSaves is a script that makes two complete saves under a bash wrapper with an EXIT trap, and then part of a third.
const interruptedSaves = scriptPrelude + `
[ "$BASH" ] || exec bash "$0"
if ` + secondAttempt + `; then exec sort -u -o $GANGD_OUTPUT_DIR/steps-$RANK *.pt; fi
trap 'echo cleaned up' EXIT
put() { echo $step > $1.tmp; mv $1.tmp $1-$RANK.pt; }
for step in 1 2; do
  put model; put optim; put done
  await $SHARED/collected-$step
done
step=3
%s
touch $SHARED/saved-$RANK
sleep 3600 & wait`

// interruptedSaveCase returns a case that is preempted after the given part of a save.
func interruptedSaveCase(name, part, marker string, want ...gang.Evidence) func(trainingCase) {
	return func(c trainingCase) {
		shared := c.registerShellTemplate(name, fmt.Sprintf(interruptedSaves, part), fmt.Sprintf("checkpoint_marker = %q", marker))
		id := c.submitTraining(name, 2, "background", "checkpoint {\nlayout = \"merged\"\nevery = \"2s\"\n}")
		for _, step := range []int{1, 2} {
			c.await(id, fmt.Sprint("checkpoint ", step), func(s ganginfo.Status) bool { return len(s.Saved) == step })
			must(c.t, os.WriteFile(filepath.Join(shared, fmt.Sprint("collected-", step)), nil, 0o644))
		}
		out := c.run("gangd", "status", string(id))
		if !slices.ContainsFunc(want, func(e gang.Evidence) bool { return strings.Contains(out, string(e)) }) {
			c.t.Errorf("the status does not say %s:\n%s", want, out)
		}
		c.awaitMarks(id, shared, "saved")
		c.preempt()
		if output := c.awaitOutput(id); output("steps-0") != "2" || output("steps-1") != "2" {
			c.t.Errorf("restored files of the steps %q and %q, want only step 2", output("steps-0"), output("steps-1"))
		}
		s := c.status(id)
		c.requireResumes(s, onOtherNodes)
		if !strings.Contains(s.CheckpointError, ".pt") {
			c.t.Errorf("the checkpoint error names no file: %q", s.CheckpointError)
		}
	}
}
