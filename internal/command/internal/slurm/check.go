// Package slurm refuses a job whose script depends on Slurm, and says what to change.
//
// Outside Slurm, a batch script fails silently: its #SBATCH lines are comments, and Slurm's variables are empty. It may
// then run one element of a sweep, or write every job's results to one directory, and still succeed.
//
// A correct job must never be refused, so Check reports only what is certain. A directive counts only if the job has no
// option that overrides it. A variable or command counts only if the script uses it whichever branches it takes.
package slurm

import (
	"errors"
	"fmt"
	"strings"
)

// Job is what Check needs to know about a gang.
type Job struct {
	Argv []string
	// Variables names the environment variables that the user has set.
	Variables []string
	Files     Files
	// Format is how the job was written, and therefore how a remedy is spelled.
	Format Format

	// GPUs is the job's total. It matters only without HasGPUs.
	GPUs int
	// These fields say which settings the user has given, as opposed to left at their defaults.
	HasArray, HasDependencies         bool
	HasGPUs, HasGPUsPerNode, HasNodes bool
}

// Format is a way to describe a job.
type Format int

// The formats.
const (
	CommandLine Format = iota
	GangFile
	NomadJob
)

// finding is one dependency on Slurm.
type finding struct {
	// place is a script and line, such as "job.sh:3". It is empty for the job's own command line.
	place string
	// subject is the directive, variable or command. Only its first use is reported.
	subject string
	// problem completes the sentence that starts with the subject, and gives the remedy.
	problem string
}

// Check returns an error that lists how the job depends on Slurm, or nil if it does not. It examines the job's command,
// and the shell scripts that it starts. Scripts that it cannot read or parse are accepted.
func Check(job Job) error {
	lines := []string{"the job depends on Slurm, and would not run as written:"}
	reported := make(map[string]bool)
	for _, f := range newAnalysis(job).run() {
		if reported[f.subject] {
			continue
		}
		reported[f.subject] = true
		line := fmt.Sprintf("%s %s", f.subject, f.problem)
		if f.place != "" {
			line = f.place + ": " + line
		}
		lines = append(lines, "  "+line)
	}
	if len(reported) == 0 {
		return nil
	}
	lines = append(lines, "See docs/start/slurm.md#batch-scripts")
	return errors.New(strings.Join(lines, "\n"))
}
