package simulation

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"path/filepath"

	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/sim"
)

// SimCommand implements "gangd sim".
type SimCommand struct {
	options Options
	replay  replayFlags
}

// Describe returns the command's name and help text.
func (*SimCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:      "sim",
		Arguments: " FILE",
		Synopsis:  "Simulate a scenario or replay a recording",
		Text: "Runs a scenario through the agent's scheduler in simulated time, and prints\n" +
			"placements, wait reasons and preemptions. Use - to read from standard input. Does\n" +
			"not require an agent.\n\n" +
			"With -replay, replays an agent's recording and prints its events and decisions. Use\n" +
			"-at and -explain to inspect a point in time.\n\n" +
			"Exits with 0 if the simulation completed, even if gangs failed; 1 if a replay\n" +
			"differs from the recording; and 2 if the file cannot be read.",
	}
}

// Flags declares the command's options.
func (cmd *SimCommand) Flags(_ *terminal.Terminal, flags *flag.FlagSet) {
	cmd.options.Declare(flags)
	cmd.replay.declare(flags)
	flags.BoolVar(&cmd.options.asJSON, "json", false, "Print JSON Lines, ending with the summary. With -compare, print a JSON array with\none report per policy. See \"gangd help reports\".")
}

// Run executes the command, and returns its exit code.
func (cmd *SimCommand) Run(ctx context.Context, t *terminal.Terminal, args []string) int {
	if err := cmd.replay.validate(&cmd.options, len(args)); err != nil {
		return cmdline.UsageError(t, "%v", err)
	}
	if cmd.replay.replayPath != "" {
		return runReplay(ctx, t, &cmd.replay, cmd.options.asJSON)
	}
	if len(args) != 1 {
		return cmdline.UsageError(t, "sim takes one FILE, or - for standard input")
	}
	if err := cmd.options.validate(); err != nil {
		return cmdline.UsageError(t, "%v", err)
	}
	return simulate(ctx, t, args[0], &cmd.options, cmd.replay.recordPath)
}

func simulate(ctx context.Context, t *terminal.Terminal, path string, o *Options, record string) int {
	src, err := cmdline.ReadFile(t, path)
	if err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	if path == "-" {
		path = "<stdin>"
	}
	scenario, err := config.ParseScenario(path, src)
	if err != nil {
		fmt.Fprintln(t.Err, err)
		return exit.Usage
	}
	if o.html != "" && len(scenario.Capacity.Pools) > 0 {
		return cmdline.UsageError(t, "sim cannot chart pools: use gangd trace -html")
	}
	o.failures.AddTo(scenario)
	s := simulator{Options: o, scenario: scenario, newEstimator: func() sim.Estimator { return nil }, now: t.Now, title: filepath.Base(path), recordPath: record}
	if o.compare {
		return printReports(ctx, t, &s)
	}
	out := bufio.NewWriter(t.Out)
	s.withReasons = true
	s.observer = newSimLog(out, scenario).printRecord
	if o.asJSON {
		s.observer = sim.WriteJSON(out)
	}
	_, err = s.run(ctx)
	if flushErr := out.Flush(); err == nil {
		err = flushErr
	}
	if err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	return exit.OK
}

// printReports runs the simulations, prints their reports, and returns the exit code.
func printReports(ctx context.Context, t *terminal.Terminal, s *simulator) int {
	reports, err := s.run(ctx)
	if err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	if s.asJSON {
		return t.PrintJSON(reports)
	}
	showReports(t, reports)
	return exit.OK
}
