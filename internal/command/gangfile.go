package command

import (
	"context"
	"errors"
	"flag"
	"fmt"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
)

// variableFlags declares -var and -var-file.
func (t *terminal) variableFlags(flags *flag.FlagSet) *config.VariableInputs {
	in := &config.VariableInputs{Getenv: t.getenv}
	flags.Var((*paths)(&in.Assignments), "var", "Set a variable, as `NAME=VALUE`. May be repeated.")
	flags.Var((*paths)(&in.Files), "var-file", "Read variables from an HCL or JSON `FILE`. May be repeated.")
	return in
}

// gangFile is a valid gang file.
type gangFile struct {
	// source has its variables expanded. In request, upload IDs also replace local paths.
	source, request []byte
	specs           []gang.Spec
	uploads         *localFiles
}

// loadGangFile prints any error, and then returns an exit code other than exitOK.
func (t *terminal) loadGangFile(ctx context.Context, path string, vars *config.VariableInputs) (gangFile, int) {
	src, err := t.read(path)
	if err != nil {
		return gangFile{}, t.fail(ctx, err)
	}
	f := gangFile{uploads: newLocalFiles(path)}
	f.source, err = config.ExpandVariables(fileName(path), src, *vars)
	if err == nil {
		f.request, err = config.ResolveFiles(fileName(path), f.source, f.uploads.resolve)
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
