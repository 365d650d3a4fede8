package view

import (
	"fmt"
	"slices"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/runfile"
)

// ProvenanceFields returns the key-value rows that say what a gang runs, and who submitted it.
func ProvenanceFields(g client.Gang) [][2]string {
	if g.Spec == nil {
		return nil
	}
	var o client.Overrides
	if g.Spec.Overrides != nil {
		o = *g.Spec.Overrides
	}
	title := "Command"
	if o.Command == "" {
		title = "Arguments" // of the template's or the image's command
	}
	setup := ""
	if o.Setup != "" {
		setup = display.ShellWords([]string{o.Setup})
	}
	directory := o.WorkDir
	if directory == "." { // the default of a Nomad job
		directory = ""
	}
	return [][2]string{
		{title, CommandText(o.Command, o.Args)}, {"Setup", setup}, {"Directory", directory}, {"Image", o.Image}, {"Model", modelText(g.Spec)},
		{"Commit", sourceText(g.Spec.Source)}, {"Submitter", SubmitterText(g)}, {"Labels", display.Labels(g.Spec.Labels)},
	}
}

// CommandText formats a gang's command line for a shell. command is empty if the gang supplies only arguments.
func CommandText(command string, args []string) string {
	if command == "" {
		return display.ShellWords(args)
	}
	argv := slices.Concat([]string{command}, args)
	if runfile.IsTerminalCommand(argv) {
		return "(terminal)"
	}
	return display.ShellWords(argv)
}

// modelText returns the gang's model, unless that is only the default, which is the template's name.
func modelText(s *client.Spec) string {
	if s.Model == s.Template {
		return ""
	}
	return s.Model
}

// sourceText formats a git revision as "COMMIT (branch main, modified)", or returns "" for nil.
func sourceText(s *client.Source) string {
	if s == nil {
		return ""
	}
	branch := "detached HEAD"
	if s.Branch != "" {
		branch = "branch " + s.Branch
	}
	state := "clean"
	if s.Modified {
		state = "modified"
	}
	return fmt.Sprintf("%s (%s, %s)", s.Commit, branch, state)
}

// shortSourceText abbreviates a git revision, as git describe --dirty does. It returns "" for nil.
func shortSourceText(s *client.Source) string {
	switch {
	case s == nil:
		return ""
	case s.Modified:
		return fmt.Sprintf("%.7s-modified", s.Commit)
	}
	return fmt.Sprintf("%.7s", s.Commit)
}
