package e2e

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// fileIdentityScript records the inode and the birth time of its checkpoint file, which a download would change.
const fileIdentityScript = scriptPrelude + `
	identify() { stat -c '%i %w' state; }
	if ` + secondAttempt + `; then identify > $GANGD_OUTPUT_DIR/restored-$RANK; exit; fi
	trap 'echo $RANK > state; identify > $SHARED/saved-$RANK; exit 0' USR1
	touch $SHARED/up-$RANK
	while :; do sleep 0.1; done`

// testResumesFromLocalSave preempts a program whose checkpoint cannot be committed to the store until the preemptor has ended.
func (c *testCluster) testResumesFromLocalSave() {
	training := trainingCase{testCluster: c}
	shared := c.registerShellTemplate("saves-locally", fileIdentityScript, "")
	id := c.submitTraining("saves-locally", 16, "background", worthPreempting+"\ncheckpoint {\nlayout = \"per_rank\"\nsettle = \"200ms\"\n}")
	obstacle := filepath.Join(strings.TrimPrefix(c.blobURL, "file://"), "checkpoints", string(id), "0001-000001/manifest.json")
	must(c.t, os.MkdirAll(obstacle, 0o755))
	training.awaitMarks(id, shared, "up")

	c.awaitState(c.submit(gangFile("draft", shape(1, 1, `tier = "interactive"`), briefParams)), waitTimeout, gang.Succeeded)
	if s := c.status(id); !c.isUploading(id) || s.Attempts[0].Mode != "graceful" {
		c.t.Errorf("want a graceful preemption with a local save: %s; attempts: %+v", describeGang(s), s.Attempts)
	}
	must(c.t, os.Remove(obstacle))

	output := training.awaitOutput(id)
	for _, rank := range []string{"0", "1"} {
		if got, want := output("restored-"+rank), c.readFile(shared, "saved-"+rank); got != want {
			c.t.Errorf("rank %s saved the file %s, and resumed with %s", rank, want, got)
		}
	}
}

// isUploading reports whether the gang has a local save that is not yet in the blob store.
func (c *testCluster) isUploading(id gang.ID) bool {
	var g client.Gang
	c.getFromLeader("/v1/gangs/"+string(id), &g)
	return g.UploadingCheckpoint != nil
}
