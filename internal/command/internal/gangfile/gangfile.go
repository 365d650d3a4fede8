package gangfile

import (
	"context"
	"errors"
	"flag"
	"fmt"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/gangrequest"
	"github.com/gangd/gangd/internal/command/internal/program"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/command/internal/upload"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/jobspec"
)

// Inputs holds the variables and meta values that the command line gives to a gang file or a Nomad job.
type Inputs struct {
	config.VariableInputs
	Job jobspec.Options
}

// Declare declares -var, -var-file and -meta.
func (in *Inputs) Declare(t *terminal.Terminal, flags *flag.FlagSet) {
	in.Getenv = t.Getenv
	in.Job.Meta = make(map[string]string)
	flags.Var(metaFlag(in.Job.Meta), "meta", "Set a meta key of a Nomad job, as `KEY=VALUE`. May be repeated.")
	flags.Var((*cmdline.StringList)(&in.Assignments), "var", "Set a variable, as `NAME=VALUE`. May be repeated.")
	flags.Var((*cmdline.StringList)(&in.Files), "var-file", "Read variables from an HCL or JSON `FILE`. May be repeated.")
}

// File is a valid gang file, or a translated Nomad job.
type File struct {
	// source is the file with its variables expanded.
	source []byte
	// resolved is source with upload IDs in place of local paths.
	resolved []byte
	Specs    []gang.Spec
	Uploads  *upload.LocalFiles
	// Job is set if the file is a Nomad job. source is then its translation.
	Job *jobspec.Gang
}

// Load reads and validates a gang file or a Nomad job, and prepares its uploads. stored reports whether the cluster has
// an upload. On failure, Load prints the error, and returns an exit code other than exit.OK.
func Load(ctx context.Context, t *terminal.Terminal, path string, vars *Inputs, stored func(id string) bool) (File, int) {
	src, err := cmdline.ReadFile(t, path)
	if err != nil {
		return File{}, cmdline.Fail(ctx, t, err)
	}
	if jobspec.Detect(src) {
		return loadJobspec(ctx, t, path, src, vars, stored)
	} else if len(vars.Job.Meta) > 0 {
		return File{}, cmdline.UsageError(t, "-meta applies only to Nomad jobs")
	}
	f := File{Uploads: upload.NewLocalFiles(path, upload.CredentialFinder(ctx, t))}
	f.source, err = config.ExpandVariables(cmdline.FileName(path), src, vars.VariableInputs)
	if err == nil {
		f.resolved, err = f.Uploads.ResolveAll(ctx, t, path, f.source, false, stored)
	}
	if err == nil {
		f.Specs, err = parse(path, f.resolved)
	}
	if err == nil {
		err = config.Locate(cmdline.FileName(path), f.source, f.checkPrograms(program.GangFile))
	}
	if err == nil {
		return f, f.checkSlurm(t, path)
	}
	fmt.Fprintln(t.Err, err)
	if errors.As(err, new(*gang.RefusedError)) {
		return f, exit.Refused
	}
	return f, exit.Usage
}

// AddLabels adds labels to every gang of the request.
func (f *File) AddLabels(path string, labels map[string]string) (err error) {
	if len(labels) == 0 {
		return nil
	}
	f.resolved, err = config.AddLabels(cmdline.FileName(path), f.resolved, labels)
	if err == nil {
		f.Specs, err = parse(path, f.resolved)
	}
	return err
}

// parse validates the file locally, so that errors have the file's name, and need no agent.
func parse(path string, src []byte) ([]gang.Spec, error) {
	if config.IsJSON(src) {
		return config.ParseGangsJSON(cmdline.FileName(path), src)
	}
	return config.ParseGangs(cmdline.FileName(path), src)
}

// Submit submits the gangs. It adds the git revisions of their projects. Otherwise a gang file is sent as written,
// and a Nomad job as a client.GangRequest.
func (f *File) Submit(ctx context.Context, c *client.Client) (client.Gangs, error) {
	src, err := config.AddSources("request", f.resolved, f.Uploads.SourceOf)
	if err != nil {
		return client.Gangs{}, err
	}
	if f.Job == nil {
		return c.SubmitFile(ctx, src)
	}
	request, err := gangrequest.New(src)
	if err != nil {
		return client.Gangs{}, err
	}
	return c.Submit(ctx, request)
}

// Plan is like Submit, but only asks the agent to predict the outcome.
func (f *File) Plan(ctx context.Context, c *client.Client) (client.Plan, error) {
	if f.Job == nil {
		return c.PlanFile(ctx, f.resolved)
	}
	request, err := gangrequest.New(f.resolved)
	if err != nil {
		return client.Plan{}, err
	}
	return c.Plan(ctx, request)
}
