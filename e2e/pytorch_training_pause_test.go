package e2e

import (
	"fmt"
	"os"
	"path/filepath"
)

func init() { shellCases["pause and cancel with a last save"] = trainingCase.testSavesOnRequest }

func (c trainingCase) testSavesOnRequest() {
	script := countingScript("trap 'n=$((n + 1)); save; exit 0' USR1\n[ $from = 0 ] || touch $SHARED/resumed-$RANK", "[ -e $SHARED/finish ]")
	shared := c.registerShellTemplate("train-pause", script, "")
	id := c.submitTraining("train-pause", 2, "background", "infra_retries = 0\ncheckpoint { every = \"1h\" }")
	c.awaitMarks(id, shared, "up")
	c.requireContains(c.run("gangd", "pause", "-timeout", "1m", string(id)), "is paused")
	c.run("gangd", "release", string(id))
	c.awaitMarks(id, shared, "resumed")
	c.run("gangd", "cancel", "-save", "-timeout", "1m", string(id))
	must(c.t, os.WriteFile(filepath.Join(shared, "finish"), nil, 0o644))
	c.requireResumedFromLastSave(c.submitTraining("train-pause", 2, "background", fmt.Sprintf("checkpoint { resume_from = %q }", id)), shared)
}
