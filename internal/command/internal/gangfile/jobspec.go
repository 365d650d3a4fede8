package gangfile

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/program"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/command/internal/upload"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/jobspec"
)

// metaFlag collects KEY=VALUE pairs.
type metaFlag map[string]string

func (m metaFlag) String() string { return display.Labels(m) }

func (m metaFlag) Set(text string) error {
	key, value, ok := strings.Cut(text, "=")
	if !ok || key == "" {
		return errors.New("expected KEY=VALUE")
	}
	m[key] = value
	return nil
}

// loadJobspec translates a Nomad job. Like Load, it prints any error.
func loadJobspec(ctx context.Context, t *terminal.Terminal, path string, src []byte, in *Inputs, stored func(id string) bool) (File, int) {
	if len(src) > config.MaxFileBytes {
		fmt.Fprintf(t.Err, "%s: exceeds the limit of %d bytes\n", display.Clean(cmdline.FileName(path)), config.MaxFileBytes)
		return File{}, exit.Usage
	}
	job, err := jobspec.Parse(ctx, jobspec.Source{Path: path, Content: src, Vars: in.Assignments, VarFiles: in.Files})
	var translated jobspec.Gang
	if err == nil {
		translated, err = jobspec.Translate(job, in.Job)
	}
	if refused, ok := errors.AsType[*jobspec.RefusedError](err); ok {
		PrintFindings(t, path, "", refused.Findings)
		return File{}, exit.Refused
	} else if err != nil {
		fmt.Fprintf(t.Err, "%s: %s\n", display.Clean(cmdline.FileName(path)), display.CleanLines(err.Error()))
		return File{}, exit.Usage
	}
	f := File{source: translated.File, Uploads: upload.NewLocalFiles(path, upload.CredentialFinder(ctx, t)), Job: &translated}
	f.resolved, err = f.Uploads.ResolveAll(ctx, t, path, f.source, true, stored)
	if err == nil {
		f.Specs, err = parse(path, f.resolved)
	}
	if err == nil {
		err = f.checkPrograms(program.NomadJob)
	}
	if err != nil {
		printJobspecErrors(t, path, translated, err)
		return f, exit.Refused
	}
	PrintFindings(t, path, "note: ", translated.Notes)
	return f, f.checkSlurm(t, path)
}

// printJobspecErrors prints the errors in a translated gang at their origin in the job.
func printJobspecErrors(t *terminal.Terminal, path string, job jobspec.Gang, err error) {
	var findings []jobspec.Finding
	for _, fieldErr := range config.FieldErrors(err) {
		findings = append(findings, jobspec.Finding{Path: job.Origin(fieldErr.Field), Message: fieldErr.Problem})
	}
	PrintFindings(t, path, "", findings)
}

// refuseJobspec prints an agent's refusal, and reports whether err is one.
func refuseJobspec(t *terminal.Terminal, path string, job jobspec.Gang, err error) bool {
	refused, ok := errors.AsType[*gang.RefusedError](err)
	if !ok {
		return false
	}
	printJobspecErrors(t, path, job, err)
	switch {
	case refused.Field == "gpus" || refused.Field == "gpus_per_node":
		fmt.Fprintln(t.Err, "In a Nomad job, gpus_per_node is the device's count, and gpus is that times the group's count.")
	case refused.Field == "template" && refused.Code == gang.Unschedulable:
		fmt.Fprintln(t.Err, "Lower cpu, cores or memory in the task's resources. To see what the nodes have: gangd nodes NAME")
	case refused.Field == "template" && job.HasDefaultTemplate():
		fmt.Fprintln(t.Err, "To run Nomad jobs, an operator must register a template for them, and allow it for your tenant. See docs/operate/templates.md#allow-nomad-jobs")
	}
	return true
}

// PrintFindings prints findings about a Nomad job to standard error, each with the prefix kind.
func PrintFindings(t *terminal.Terminal, path, kind string, findings []jobspec.Finding) {
	for _, f := range findings {
		fmt.Fprintf(t.Err, "%s: %s%s\n", display.Clean(cmdline.FileName(path)), kind, display.CleanLines(f.String()))
	}
}
