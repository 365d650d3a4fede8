package command

import (
	"context"
	"errors"
	"flag"
	"fmt"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/jobspec"
)

// fileInputs complete a gang file or a Nomad job.
type fileInputs struct {
	config.VariableInputs
	job jobspec.Options
}

// declare declares -var, -var-file and -meta.
func (in *fileInputs) declare(t *terminal, flags *flag.FlagSet) {
	in.Getenv = t.getenv
	in.job.Meta = make(map[string]string)
	flags.Var(metaFlag(in.job.Meta), "meta", "Set a meta key of a Nomad job, as `KEY=VALUE`. May be repeated.")
	flags.Var((*paths)(&in.Assignments), "var", "Set a variable, as `NAME=VALUE`. May be repeated.")
	flags.Var((*paths)(&in.Files), "var-file", "Read variables from an HCL or JSON `FILE`. May be repeated.")
}

// gangFile is a valid gang file.
type gangFile struct {
	// source has its variables expanded. In request, upload IDs also replace local paths.
	source, request []byte
	specs           []gang.Spec
	uploads         *localFiles
	// job is set if the file is a Nomad job. source is then its translation.
	job *jobspec.Gang
}

// loadGangFile prints any error, and then returns an exit code other than exitOK.
func (t *terminal) loadGangFile(ctx context.Context, path string, vars *fileInputs, stored func(id string) bool) (gangFile, int) {
	src, err := t.read(path)
	if err != nil {
		return gangFile{}, t.fail(ctx, err)
	}
	if jobspec.Detect(src) {
		return t.loadJobspec(ctx, path, src, vars, stored)
	} else if len(vars.job.Meta) > 0 {
		return gangFile{}, t.misuse("-meta applies only to Nomad jobs")
	}
	f := gangFile{uploads: newLocalFiles(path, t.credentialFinder(ctx))}
	f.source, err = config.ExpandVariables(fileName(path), src, vars.VariableInputs)
	if err == nil {
		f.request, err = t.resolveUploads(ctx, path, f, stored)
	}
	if err == nil {
		f.specs, err = parseGangs(path, f.request)
	}
	if err == nil {
		return f, exitOK
	}
	fmt.Fprintln(t.err, err)
	if errors.As(err, new(*gang.RefusedError)) {
		return f, exitRefused
	}
	return f, exitUsage
}

// addLabels adds labels to every gang of the request.
func (f *gangFile) addLabels(path string, labels map[string]string) (err error) {
	if len(labels) == 0 {
		return nil
	}
	if f.request, err = config.AddLabels(fileName(path), f.request, labels); err == nil {
		f.specs, err = parseGangs(path, f.request)
	}
	return err
}
