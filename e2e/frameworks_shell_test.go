package e2e

import (
	"bufio"
	"context"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// checkpointPath is GANGD_CHECKPOINT_DIR in every attempt and on every node.
const checkpointPath = "/run/gangd-rank/checkpoint"

// scriptPrelude starts the scripts of TestFrameworks. None of them handles a signal.
const scriptPrelude = `set -e
	cd "$GANGD_CHECKPOINT_DIR"
	await() { until [ -e "$1" ]; do sleep 0.2; done; }
`

// saveTwiceAndPreempt drives a script that saves, waits for $SHARED/collected, saves again and
// creates $SHARED/saved-$RANK. The second save is left for the preemption to collect.
func (c trainingCase) saveTwiceAndPreempt(id gang.ID, shared string, ranks int) {
	c.t.Helper()
	c.await(id, "a periodic checkpoint", hasCheckpoint)
	must(c.t, os.WriteFile(filepath.Join(shared, "collected"), nil, 0o644))
	c.await(id, "the second save", func(ganginfo.Status) bool {
		found, _ := filepath.Glob(filepath.Join(shared, "saved-*"))
		return len(found) == ranks
	})
	c.preempt()
}

func (c trainingCase) testKeepsItsDirectory() {
	shared := c.registerShellTemplate("keeps", scriptPrelude+`
		describe() {
			echo "$GANGD_CHECKPOINT_DIR"
			find . -mindepth 1 \( -type l -printf '%p -> %l\n' -o -type d -printf '%p/ %m %T@\n' -o -printf '%p %m %n %T@\n' \) | sort
			cat checkpoint-10/model best latest/model
		}
		if `+secondAttempt+`; then describe > $GANGD_OUTPUT_DIR/after-$RANK; exit; fi
		mkdir checkpoint-10 && echo "best of $RANK" > checkpoint-10/model && touch -d @1500000000.25 checkpoint-10/model
		await $SHARED/collected
		mkdir -m 750 checkpoint-20 empty
		echo "last of $RANK" > checkpoint-20/model && chmod 600 checkpoint-20/model
		echo true > convert && chmod 755 convert
		ln checkpoint-10/model best && ln -s checkpoint-20 latest
		describe > $SHARED/before-$RANK
		touch $SHARED/saved-$RANK
		exec sleep 3600`, "")
	id := c.submitTraining("keeps", 2, "background", "checkpoint {}")
	c.saveTwiceAndPreempt(id, shared, 2)
	output := c.awaitOutput(id)
	for _, rank := range []string{"0", "1"} {
		before := c.readFile(shared, "before-"+rank)
		after := output("after-" + rank)
		if after != before {
			c.t.Errorf("rank %s saved:\n%s\nand got back:\n%s", rank, before, after)
		}
		for _, want := range []string{checkpointPath + "\n", " 2 1500000000.25", "./empty/ 750", "./latest -> checkpoint-20", "best of " + rank} {
			if !strings.Contains(after, want) {
				c.t.Errorf("rank %s lacks %q in:\n%s", rank, want, after)
			}
		}
	}
	s := c.status(id)
	c.requireResumes(s, onOtherNodes)
	if s.CheckpointError != "" || s.Attempts[0].Mode != "graceful" {
		c.t.Errorf("got a %s preemption and the checkpoint error %q, want a graceful one without an error", s.Attempts[0].Mode, s.CheckpointError)
	}
}

// testMergesDirectories saves as Hugging Face's Trainer does: each rank writes a file, and only rank 0 writes the
// model and deletes old saves.
func (c trainingCase) testMergesDirectories() {
	shared := c.registerShellTemplate("merges", scriptPrelude+`
		if `+secondAttempt+`; then { pwd; grep -r '' . | sort; } > $GANGD_OUTPUT_DIR/tree-$RANK; exit; fi
		save() {
			mkdir -p step-$1 && echo $RANK > step-$1/rng-$RANK
			if [ $RANK = 0 ]; then echo weights > step-$1/model; fi
			await step-$1/rng-$((RANK ^ 1)) # the other rank of this node
		}
		save 1
		await $SHARED/collected
		save 2
		if [ $RANK = 0 ]; then rm -r step-1; fi
		touch $SHARED/saved-$RANK
		exec sleep 3600`, "")
	id := c.submitTraining("merges", 4, "background", `checkpoint { layout = "merged" }`)
	c.saveTwiceAndPreempt(id, shared, 4)
	want := checkpointPath + "\n./step-2/model:weights\n./step-2/rng-0:0\n./step-2/rng-1:1\n./step-2/rng-2:2\n./step-2/rng-3:3"
	output := c.awaitOutput(id)
	for rank := range 4 {
		if got := output(fmt.Sprint("tree-", rank)); got != want {
			c.t.Errorf("rank %d got back:\n%s\nwant:\n%s", rank, got, want)
		}
	}
	c.requireResumes(c.status(id), onOtherNodes)
}

func (c trainingCase) testSharedFileSystem() {
	const modelBytes = 1 << 20
	root := filepath.Join(filepath.Dir(c.dir), "shared-fs")
	must(c.t, os.Mkdir(root, 0o755))
	shared := c.registerShellTemplate("shares", scriptPrelude+fmt.Sprintf(`
		if [ "$GANGD_PARAM_finish" ]; then
			echo resumed >> history-$RANK
			exec cp history-$RANK model-$RANK $GANGD_OUTPUT_DIR
		fi
		[ $GANGD_ATTEMPT -gt 1 ] || head -c %d /dev/urandom > model-$RANK
		echo "attempt $GANGD_ATTEMPT in $PWD" >> history-$RANK
		touch $SHARED/attempt-$GANGD_ATTEMPT-$RANK
		await $SHARED/crash
		exit 1`, modelBytes), fmt.Sprintf("checkpoint_dir = %q", root))
	id := c.submitTraining("shares", 2, "background", "infra_retries = 0\ncheckpoint {}")
	c.awaitMarks(id, shared, "attempt-1")
	c.await(id, "a periodic checkpoint", hasCheckpoint)
	c.preempt()
	c.awaitMarks(id, shared, "attempt-2")
	must(c.t, os.WriteFile(filepath.Join(shared, "crash"), nil, 0o644))
	c.requireResumes(c.awaitOutcome(id, gang.Failed), onOtherNodes)

	var stored int64
	for _, f := range c.listFiles(filepath.Join(c.dir, "../blob/checkpoints", string(id))) {
		stored += f.size
	}
	if stored > modelBytes/64 {
		c.t.Errorf("the blob store holds %d bytes of checkpoints, want almost none", stored)
	}

	source := filepath.Join(root, string(id))
	before := c.listFiles(source)
	output := c.awaitOutput(c.submitTraining("shares", 2, "background", fmt.Sprintf("params = { finish = true }\ncheckpoint { resume_from = %q }", id)))
	for _, rank := range []string{"0", "1"} {
		if got, want := output("history-"+rank), fmt.Sprintf("attempt 1 in %s\nattempt 2 in %[1]s\nresumed", checkpointPath); got != want {
			c.t.Errorf("rank %s has the history %q, want %q", rank, got, want)
		}
		if output("model-"+rank) != c.readFile(source, "checkpoint", "model-"+rank) {
			c.t.Errorf("rank %s resumed with a different model", rank)
		}
	}
	if after := c.listFiles(source); !maps.Equal(before, after) {
		c.t.Errorf("resume_from changed its source from %v to %v", before, after)
	}
}

type fileSummary struct {
	size, modified int64
	sha256         string
}

// listFiles describes the regular files below a directory, keyed by path.
func (c *testCluster) listFiles(dir string) map[string]fileSummary {
	c.t.Helper()
	files := make(map[string]fileSummary)
	must(c.t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() || entry.Name() == downloadMarker {
			return err
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		content, err := os.ReadFile(path)
		files[path] = fileSummary{info.Size(), info.ModTime().UnixNano(), fmt.Sprintf("%x", sha256.Sum256(content))}
		return err
	}))
	return files
}

// testStopsWhenSilent runs two gangs with the same step_timeout. The gang that prints nothing must fail. The other
// must not, because one of its ranks keeps printing.
func (c trainingCase) testStopsWhenSilent() {
	const limits = "step_timeout = \"5s\"\ninfra_retries = 0\n"
	shared := c.registerShellTemplate("prints", `
		echo "rank $RANK is waiting for a lock"
		touch $SHARED/$GANGD_GANG_ID-$RANK
		until [ -e $SHARED/finish ]; do
			[ "$GANGD_PARAM_printer" != $RANK ] || echo working
			sleep 0.2
		done`, "")
	printing := c.submitTraining("prints", 2, "background", limits+"params = { printer = 1 }")
	c.awaitMarks(printing, shared, string(printing))
	// This gang starts later, so the first has outlived the timeout when this one fails.
	silent := c.awaitOutcome(c.submitTraining("prints", 2, "background", limits), gang.Failed)
	for _, want := range []string{"step_timeout", "is waiting for a lock"} {
		if !strings.Contains(silent.Why, want) {
			c.t.Errorf("the failure lacks %q: %s", want, silent.Why)
		}
	}
	must(c.t, os.WriteFile(filepath.Join(shared, "finish"), nil, 0o644))
	c.awaitOutcome(printing, gang.Succeeded)
}

func (c trainingCase) testWarnsOfNoSaves() {
	shared := c.registerShellTemplate("forgets", scriptPrelude+`
		echo $GANGD_GANG_ID > $SHARED/id
		await $SHARED/finish`, "")
	file := c.writeFile("forgets.hcl", "gang \"forgets\" {\ntemplate = \"forgets\"\ngpus = 1\ncheckpoint {}\n}\n")
	ctx, cancel := context.WithTimeout(c.t.Context(), trainingTimeout)
	defer cancel()
	submit := exec.CommandContext(ctx, filepath.Join(c.bin, "gangd"), "submit", file)
	pipe, err := submit.StdoutPipe()
	must(c.t, err)
	submit.Env = c.env
	submit.Stderr = submit.Stdout
	must(c.t, submit.Start())

	var id gang.ID
	c.eventually(trainingTimeout, "the script starts", func() string {
		content, _ := os.ReadFile(filepath.Join(shared, "id"))
		id = gang.ID(strings.TrimSpace(string(content)))
		if id == "" {
			return "the script has not written its gang's ID"
		}
		return ""
	})
	c.awaitState(id, trainingTimeout, gang.Running)
	c.run("gangd", "pause", "-detach", string(id)) // the warning appears only once a save is needed
	warning := c.await(id, "a checkpoint error", func(s ganginfo.Status) bool { return s.CheckpointError != "" }).CheckpointError
	c.t.Log(warning)
	if out := c.run("gangd", "status", string(id)); !strings.Contains(warning, "GANGD_CHECKPOINT_DIR") || !strings.Contains(out, warning) {
		c.t.Errorf("want a warning that names GANGD_CHECKPOINT_DIR in the status:\n%s", out)
	}
	// The script ends only after submit has warned.
	var printed string
	for lines := bufio.NewScanner(pipe); lines.Scan(); {
		printed += lines.Text() + "\n"
		if strings.Contains(lines.Text(), warning) {
			must(c.t, os.WriteFile(filepath.Join(shared, "finish"), nil, 0o644))
		}
	}
	if err := submit.Wait(); err != nil || !strings.Contains(printed, warning) {
		c.t.Errorf("gangd submit: %v; want the warning in:\n%s", err, printed)
	}
}
