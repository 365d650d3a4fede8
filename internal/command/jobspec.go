package command

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/jobspec"
)

// metaFlag collects KEY=VALUE pairs.
type metaFlag map[string]string

func (m metaFlag) String() string { return labelsText(m) }

func (m metaFlag) Set(text string) error {
	key, value, ok := strings.Cut(text, "=")
	if !ok || key == "" {
		return errors.New("expected KEY=VALUE")
	}
	m[key] = value
	return nil
}

// loadJobspec translates a Nomad job. Like loadGangFile, it prints any error.
func (t *terminal) loadJobspec(ctx context.Context, path string, src []byte, in *fileInputs, stored func(id string) bool) (gangFile, int) {
	if len(src) > config.MaxFileBytes {
		fmt.Fprintf(t.err, "%s: exceeds the limit of %d bytes\n", clean(fileName(path)), config.MaxFileBytes)
		return gangFile{}, exitUsage
	}
	job, err := jobspec.Parse(ctx, jobspec.Source{Path: path, Content: src, Vars: in.Assignments, VarFiles: in.Files})
	var translated jobspec.Gang
	if err == nil {
		translated, err = jobspec.Translate(job, in.job)
	}
	if refused, ok := errors.AsType[*jobspec.RefusedError](err); ok {
		t.printFindings(path, "", refused.Findings)
		return gangFile{}, exitRefused
	} else if err != nil {
		fmt.Fprintf(t.err, "%s: %s\n", clean(fileName(path)), cleanLines(err.Error()))
		return gangFile{}, exitUsage
	}
	f := gangFile{source: translated.File, uploads: newLocalFiles(path, t.credentialFinder(ctx)), job: &translated}
	if f.request, err = t.resolveUploads(ctx, path, f, stored); err == nil {
		f.specs, err = parseGangs(path, f.request)
	}
	if err != nil {
		t.printJobspecFaults(path, translated, err)
		return f, exitRefused
	}
	t.printFindings(path, "note: ", translated.Notes)
	return f, exitOK
}

// printJobspecFaults shows the faults of a translated gang where they are in the job.
func (t *terminal) printJobspecFaults(path string, job jobspec.Gang, err error) {
	var findings []jobspec.Finding
	for _, fault := range config.FieldErrors(err) {
		findings = append(findings, jobspec.Finding{Path: job.Origin(fault.Field), Message: fault.Problem})
	}
	t.printFindings(path, "", findings)
}

// refuseJobspec prints an agent's refusal, and reports whether err is one.
func (t *terminal) refuseJobspec(path string, job jobspec.Gang, err error) bool {
	refused, ok := errors.AsType[*gang.RefusedError](err)
	if !ok {
		return false
	}
	t.printJobspecFaults(path, job, err)
	switch refused.Field {
	case "gpus", "gpus_per_node":
		fmt.Fprintln(t.err, "In a Nomad job, gpus_per_node is the device's count, and gpus is that times the group's count.")
	case "template":
		fmt.Fprintln(t.err, "To run Nomad jobs, an operator must register a template for them, and allow it for your tenant. See docs/operate/templates.md#allow-nomad-jobs")
	}
	return true
}

func (t *terminal) printFindings(path, kind string, findings []jobspec.Finding) {
	for _, f := range findings {
		fmt.Fprintf(t.err, "%s: %s%s\n", clean(fileName(path)), kind, cleanLines(f.String()))
	}
}
