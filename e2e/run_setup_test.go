package e2e

import (
	"os"
	"path/filepath"
	"strings"
)

func (e engineer) testSetup() {
	results := filepath.Join(e.t.TempDir(), "results")
	const setup = `echo "installing on $NODE_RANK"; mkdir deps; echo library >>deps/lib`
	stdout, stderr := e.requireRun(0, "-gpus", "4", "-nodes", "2", "-processes", "gpu", "-setup", setup, "-o", results, "--",
		"sh", "-c", `cat deps/lib; [ $RANK != 0 ] || echo weights >model.pt`)
	if strings.Count(stdout, "library") != 4 || strings.Contains(stdout, "installing") {
		e.t.Errorf("want one line from each rank, and none from the setup:\n%s", stdout)
	}
	requireSubstrings(e.t, stderr, "installing on 0", "installing on 1")
	requireSubstrings(e.t, e.readFile(results, "model.pt"), "weights")
	if _, err := os.Stat(filepath.Join(results, "deps")); err == nil {
		e.t.Error("the output has what the setup installed")
	}

	stdout, stderr = e.requireRun(3, "-setup", "echo no such package; (exit 3) && true", "-setup", "true", "--", "echo", "started")
	requireSubstrings(e.t, stderr, "no such package", "setup exited with code 3")
	if stdout != "" {
		e.t.Errorf("the program ran after its setup had failed: %s", stdout)
	}
}

// testSetupInImage checks that all ranks of a member see what the setup has installed in the image's file system.
func (e engineer) testSetupInImage(inImage func(args ...string) []string) {
	const setup = `printf '#!/bin/sh\necho "installed for $RANK"\n' >/bin/tool; chmod +x /bin/tool`
	stdout, _ := e.requireRun(0, inImage("-gpus", "2", "-processes", "gpu", "-setup", setup, "--", "tool")...)
	requireSubstrings(e.t, stdout, "installed for 0", "installed for 1")
}

// testModel runs a command with a model that the operator has pushed.
func (e engineer) testModel(operator *testCluster) {
	weights := e.t.TempDir()
	must(e.t, os.WriteFile(filepath.Join(weights, "model.txt"), []byte("pretrained"), 0o644))
	operator.run("gangd", "model", "push", "run-base", weights)
	stdout, _ := e.requireRun(0, "-model", "run-base", "--", "sh", "-c", `cat "$GANGD_MODEL_DIR/model.txt"`)
	requireSubstrings(e.t, stdout, "pretrained")

	_, stderr := e.requireRun(1, "-model", "run-bass", "--", "true")
	requireSubstrings(e.t, stderr, "-model: run-bass is not in the registry")
}
