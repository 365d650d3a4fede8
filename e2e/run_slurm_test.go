package e2e

import (
	"os"
	"path/filepath"
	"strings"
)

// testSlurmSweep runs a batch script as an array in which one element fails, and a stage that reads the others' output.
func (e engineer) testSlurmSweep() {
	const script = `#!/bin/sh
#SBATCH --array=1-5:2
echo "$SLURM_ARRAY_TASK_ID of $SLURM_ARRAY_TASK_MIN-$SLURM_ARRAY_TASK_MAX:$SLURM_ARRAY_TASK_STEP" >result
[ "$SLURM_ARRAY_TASK_ID" != 3 ]
`
	must(e.t, os.WriteFile(filepath.Join(e.project, "sweep.sh"), []byte(script), 0o644))
	e.requireRun(0, "-detach", "-array", "1-5:2", "--", "sh", "sweep.sh")
	stdout, _ := e.requireRun(0, "-after-any", "sweep", "-input", "runs=sweep", "--", "sh", "-c", "cat $GANGD_INPUT_DIR/runs/*/result")
	if want := "1 of 1-5:2\n5 of 1-5:2\n"; stdout != want {
		e.t.Errorf("the last stage read %q, want %q", stdout, want)
	}
}

// testHintsAtAnotherNodesSave fails a gang whose second node reads an index that only the first has written.
func (e engineer) testHintsAtAnotherNodesSave() {
	// The second node waits for the first one's server, which starts after the index is written.
	const program = `import os, socket, time
index = os.environ["GANGD_CHECKPOINT_DIR"] + "/.metadata"
first = os.environ["MASTER_ADDR"], int(os.environ["MASTER_PORT"])
if os.environ["NODE_RANK"] == "0":
    open(index, "w").close()
    socket.create_server(first).accept()
else:
    while socket.socket().connect_ex(first):
        time.sleep(0.05)
    open(index)
`
	_, stderr := e.requireRun(1, "-checkpoint", "-nodes", "2", "--", "python3", "-c", program)
	if !strings.Contains(stderr, "on another node: nodes do not share $GANGD_CHECKPOINT_DIR") {
		e.t.Errorf("the failure has no hint:\n%s", stderr)
	}
}
