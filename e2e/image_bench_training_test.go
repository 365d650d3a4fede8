package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing/fstest"

	"github.com/gangd/gangd/internal/gang"
)

const (
	trainerControl = `Package: trainer
Version: 1
Architecture: all
Depends: passwd
Maintainer: Test <test@example.com>
Description: training program
`
	trainerPostinst = `#!/bin/sh -e
useradd --system --user-group trainer
chown -R trainer:trainer /usr/share/trainer
`
	// installAndTrain is a script that installs and runs the trainer. Its format argument is the duration of a step,
	// in seconds.
	installAndTrain = `apt-get install -y "$GANGD_FILES_DIR/trainer.deb"
test "$(id -u) $(stat -c %%U:%%G /usr/share/trainer/train.py)" = "0 trainer:trainer"
OMP_NUM_THREADS=1 exec python -u /usr/share/trainer/train.py --steps=200 --step-seconds=%g --format=rank0 \
	--checkpoint-dir="$GANGD_CHECKPOINT_DIR" --output-dir="$GANGD_OUTPUT_DIR"`
)

// testInstallTrainAndResume preempts a job that installs its DDP program as root, and compares its model with an
// undisturbed run's.
func (c *testCluster) testInstallTrainAndResume(image string) {
	source := c.t.TempDir()
	must(c.t, os.CopyFS(source, fstest.MapFS{
		"DEBIAN/control":             {Data: []byte(trainerControl)},
		"DEBIAN/postinst":            {Data: []byte(trainerPostinst), Mode: 0o755},
		"usr/share/trainer/train.py": {Data: []byte(c.readText(c.root, "jobspecs/finetune/train.py"))},
	}))
	if out, err := exec.Command("dpkg-deb", "--build", source, filepath.Join(c.dir, "trainer.deb")).CombinedOutput(); err != nil {
		c.t.Fatalf("dpkg-deb: %v\n%s", err, out)
	}
	submit := func(stepSeconds float64) gang.ID {
		return c.submitImageJob(image, `user = "root"`, fmt.Sprintf(installAndTrain, stepSeconds), "trainer.deb")
	}
	result := func(id gang.ID, attempts int) (model, resumedFrom string) {
		if s := c.awaitState(id, importTimeout, gang.Succeeded); s.Attempt != attempts || len(s.EndedAttempt().Members) != 2 {
			c.t.Errorf("the attempts of %s are %+v, want %d on two nodes", id, s.Attempts, attempts)
		}
		output := c.t.TempDir()
		c.run("gangd", "download", string(id), output)
		return c.readText(output, "model.pt"), strings.TrimSpace(c.readText(output, "resumed_from.txt"))
	}
	want, _ := result(submit(0), 1)

	id := submit(0.15)
	c.awaitBothMembers(id, "starting after step 0")
	c.awaitState(c.submit(gangFile("urgent", shape(1, 1, `tier = "interactive"`), smallParams+"steps = 2")), waitTimeout, gang.Succeeded)
	model, step := result(id, 2)
	c.t.Logf("resumed after step %s", step)
	if step == "0" {
		c.t.Error("the job restarted without its checkpoint")
	}
	if model != want {
		c.t.Error("the resumed model differs from that of an undisturbed run")
	}
}
