// Package taskdir defines the layout of a lane's task directory, and accesses it without following symbolic links.
// That matters because the directory holds files that only root may read, and ranks can replace their own
// subdirectories.
package taskdir

import (
	"fmt"
	"path/filepath"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// Directories that last for the lane. All names in this file are relative to the task directory.
const (
	Output      = "local/output"
	Checkpoints = "local/checkpoints"
	Files       = "local/gang-files" // the gang's uploaded files
)

// RunName returns the last path element of each directory that lasts for one run.
func RunName(run *linkpb.Run) string {
	return fmt.Sprintf("%s-%d", filepath.Base(run.GetGang()), run.GetAttempt())
}

// RunOutput returns the directory for a run's result.
func RunOutput(run *linkpb.Run) string { return filepath.Join(Output, RunName(run)) }

// RunCheckpoints returns the directory for a run's saves.
func RunCheckpoints(run *linkpb.Run) string { return filepath.Join(Checkpoints, RunName(run)) }

// RunResume returns the directory for the shards that a runner resumes from.
func RunResume(run *linkpb.Run) string { return filepath.Join("local/resume", RunName(run)) }

// RunInputs returns the directory for a run's input files, and the outputs of its dependencies.
func RunInputs(run *linkpb.Run) string { return filepath.Join("local/inputs", RunName(run)) }
