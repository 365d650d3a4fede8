package gangfile

import (
	"fmt"
	"maps"
	"slices"

	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/slurm"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/gang"
)

// checkSlurm prints a refusal for each gang whose command depends on Slurm, and returns the exit code.
func (f *File) checkSlurm(t *terminal.Terminal, path string) int {
	code := exit.OK
	for _, spec := range f.Specs {
		if spec.Overrides == nil || spec.Overrides.Command == "" {
			continue // only the agent knows the template's command
		}
		if err := slurm.Check(f.slurmJob(spec)); err != nil {
			fmt.Fprintln(t.Err, display.CleanLines(fmt.Sprintf("%s: gang %q: %v", cmdline.FileName(path), spec.Name, err)))
			code = exit.Refused
		}
	}
	return code
}

// slurmJob describes a gang that has a command, for slurm.Check.
func (f *File) slurmJob(spec gang.Spec) slurm.Job {
	o := spec.Overrides
	project, uploads := f.Uploads.Origins(o)
	job := slurm.Job{
		Argv:      append([]string{o.Command}, o.Args...),
		Variables: slices.AppendSeq(o.SecretEnv.Names(), maps.Keys(o.Env)),
		Files:     slurm.Files{Project: project, WorkDir: o.WorkDir, InImage: o.Image != "", Uploads: uploads},
		Format:    slurm.GangFile,

		HasArray:        spec.Array != "",
		HasDependencies: len(spec.After) > 0,
		HasGPUs:         true, // the attribute is required
	}
	if o.Jobspec != nil {
		job.Format = slurm.NomadJob
		job.Files.Templates = make(map[string]string)
		for _, file := range o.Jobspec.Files {
			job.Files.Templates[file.Destination] = file.Data
		}
	}
	return job
}
