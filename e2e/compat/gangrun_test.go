//go:build full

package compat

import (
	"path/filepath"
	"testing"
)

// Each resumed run must give the result of the release's undisturbed run, and compute only the remaining steps.
// A step cache is diffusers' own state, so the runs use the version of diffusers that wrote the checkpoints.
func TestGangrun_ResumesStagesAndChunks(t *testing.T) {
	python := output(t, root+"/.tools/python/provide", "shards")
	t.Setenv("PYTHONPATH", root+"/jobspecs/gangrun/src")
	eachRelease(t, "shards", func(t *testing.T, dir string) {
		resumed := output(t, python, filepath.Join(dir, "runner.py"), "resume", filepath.Join(dir, "shards"))
		requireValues(t, "resumed runs", read(t, dir, "shards/resumed.json"), decode[any](t, resumed))
	})
}
