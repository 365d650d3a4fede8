package server

import (
	"context"
	"flag"
	"fmt"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/agent"
	"github.com/gangd/gangd/internal/command/internal/buildinfo"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/config"
)

// DoctorCommand implements "gangd doctor".
type DoctorCommand struct {
	fix    bool
	asJSON bool
	files  cmdline.StringList
}

// Describe returns the command's name and help text.
func (*DoctorCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:     "doctor",
		Synopsis: "Diagnose configuration and consistency problems",
		Text: "Checks Consul, Nomad, the nodes and the blob store, and prints each problem with a\n" +
			"recommended action. gangd reconciles most inconsistencies automatically within\n" +
			"seconds. Exits with 0 if no problems remain. Warnings name the ways in which a tenant\n" +
			"could still harm others or publish unchecked videos, stopped jobs that are yet to be\n" +
			"purged, and checks that were skipped. They do not affect the exit code.",
	}
}

// Flags declares the command's options.
func (cmd *DoctorCommand) Flags(_ *terminal.Terminal, flags *flag.FlagSet) {
	flags.BoolVar(&cmd.fix, "fix", false, "Apply safe repairs and report them.")
	flags.BoolVar(&cmd.asJSON, "json", false, "Print the findings as JSON.")
	flags.Var(&cmd.files, "config", "Run the checks locally, using an agent's configuration `FILE` or directory. Use this\nwhen no agent is reachable.")
}

// Check validates the options and arguments.
func (cmd *DoctorCommand) Check(args []string) error {
	return cmdline.ExactArgs(args, 0, "doctor takes no arguments")
}

// Run executes the command, and returns its exit code.
func (cmd *DoctorCommand) Run(ctx context.Context, t *terminal.Terminal, c *client.Client, _ []string) int {
	var err error
	var report client.Report
	if len(cmd.files) > 0 {
		report, err = diagnoseLocally(ctx, t, cmd.files, cmd.fix)
	} else {
		report, err = diagnose(ctx, c, cmd.fix)
	}
	if err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	if cmd.asJSON {
		t.PrintJSON(report)
	} else {
		showFindings(t, report.Findings)
		showWarnings(t, report.Warnings)
	}
	return findingsExitCode(report.Findings)
}

func diagnose(ctx context.Context, c *client.Client, fix bool) (client.Report, error) {
	run := c.Diagnose
	if fix {
		run = c.Repair
	}
	report, err := run(ctx)
	if err != nil && client.ErrorCode(err) == "" {
		err = fmt.Errorf("%w\nTo run the checks without an agent, use gangd doctor -config FILE", err)
	}
	return report, err
}

// diagnoseLocally runs the checks in this process, with an agent's configuration.
func diagnoseLocally(ctx context.Context, t *terminal.Terminal, files []string, fix bool) (client.Report, error) {
	cfg, err := config.LoadAgent(files...)
	if err != nil {
		return client.Report{}, err
	}
	return agent.Diagnose(ctx, cfg, buildinfo.Version, fix)
}

func showFindings(t *terminal.Terminal, found []client.Finding) {
	if len(found) == 0 {
		fmt.Fprintln(t.Out, "No problems found.")
		return
	}
	for _, f := range found {
		action := f.Advice
		if f.Repaired != "" {
			action = "repaired: " + f.Repaired
		}
		fmt.Fprintln(t.Out, display.Clean(fmt.Sprintf("%s: %s. %s", f.Where, strings.TrimSuffix(f.Problem, "."), capitalize(action))))
	}
}

func showWarnings(t *terminal.Terminal, warnings []client.Finding) {
	if len(warnings) > 0 {
		fmt.Fprintln(t.Out, "\nWarnings:")
		showFindings(t, warnings)
	}
}

// capitalize converts a leading lowercase letter to uppercase. A command in backticks is left unchanged.
func capitalize(text string) string {
	if text == "" || text[0] < 'a' || text[0] > 'z' {
		return text
	}
	return string(text[0]-'a'+'A') + text[1:]
}

// findingsExitCode returns exit.OK only if every finding has been repaired.
func findingsExitCode(found []client.Finding) int {
	for _, f := range found {
		if f.Repaired == "" {
			return exit.Refused
		}
	}
	return exit.OK
}
