package gangfile

import (
	"context"
	"errors"
	"flag"
	"fmt"

	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/command/internal/upload"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/jobspec"
)

// Inputs complete a gang file or a Nomad job.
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

// File is a valid gang file.
type File struct {
	// source has its variables expanded. In request, upload IDs also replace local paths.
	source, Request []byte
	Specs           []gang.Spec
	Uploads         *upload.LocalFiles
	// Job is set if the file is a Nomad job. source is then its translation.
	Job *jobspec.Gang
}

// Load prints any error, and then returns an exit code other than exitOK.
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
		f.Request, err = f.Uploads.ResolveAll(ctx, t, path, f.source, false, stored)
	}
	if err == nil {
		f.Specs, err = Parse(path, f.Request)
	}
	if err == nil {
		return f, exit.OK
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
	if f.Request, err = config.AddLabels(cmdline.FileName(path), f.Request, labels); err == nil {
		f.Specs, err = Parse(path, f.Request)
	}
	return err
}

// Parse reads the file here too, so that its faults are told with its
// name, and without an agent.
func Parse(path string, src []byte) ([]gang.Spec, error) {
	if config.IsJSON(src) {
		return config.ParseGangsJSON(cmdline.FileName(path), src)
	}
	return config.ParseGangs(cmdline.FileName(path), src)
}
