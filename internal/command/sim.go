package command

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"path/filepath"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/sim"
)

// SimCommand implements "gangd sim".
type SimCommand struct {
	options playFlags
	replay  replayFlags
}

// Describe returns the command's name and help text.
func (*SimCommand) Describe() Description {
	return Description{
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
func (cmd *SimCommand) Flags(_ *terminal, flags *flag.FlagSet) {
	cmd.options.declare(flags)
	cmd.replay.declare(flags)
	flags.BoolVar(&cmd.options.asJSON, "json", false, "Print JSON Lines, ending with the summary. With -compare, print a JSON array with\none report per policy. See \"gangd help reports\".")
}

// Run executes the command, and returns its exit code.
func (cmd *SimCommand) Run(ctx context.Context, t *terminal, args []string) int {
	if err := cmd.replay.wrong(&cmd.options, len(args)); err != nil {
		return t.misuse("%v", err)
	}
	if cmd.replay.replay != "" {
		return t.replay(ctx, &cmd.replay, cmd.options.asJSON)
	}
	if len(args) != 1 {
		return t.misuse("sim takes one FILE, or - for standard input")
	}
	if err := cmd.options.wrong(); err != nil {
		return t.misuse("%v", err)
	}
	return t.simulate(ctx, args[0], &cmd.options, cmd.replay.record)
}

func (t *terminal) simulate(ctx context.Context, path string, o *playFlags, record string) int {
	src, err := t.read(path)
	if err != nil {
		return t.fail(ctx, err)
	}
	if path == "-" {
		path = "<stdin>"
	}
	scenario, err := config.ParseScenario(path, src)
	if err != nil {
		fmt.Fprintln(t.err, err)
		return exitUsage
	}
	if o.html != "" && len(scenario.Capacity.Pools) > 0 {
		return t.misuse("sim cannot chart pools: use gangd trace -html")
	}
	o.failures.Befall(scenario)
	p := plays{playFlags: o, scenario: scenario, estimator: func() sim.Estimator { return nil }, now: t.now, title: filepath.Base(path), record: record}
	if o.compare {
		return t.report(ctx, &p)
	}
	out := bufio.NewWriter(t.out)
	p.reasons, p.tell = true, newSimLog(out, scenario).tell
	if o.asJSON {
		p.tell = sim.WriteJSON(out)
	}
	_, err = p.run(ctx)
	if flushed := out.Flush(); err == nil {
		err = flushed
	}
	if err != nil {
		return t.fail(ctx, err)
	}
	return exitOK
}

// report plays, and prints how gangs fared.
func (t *terminal) report(ctx context.Context, p *plays) int {
	reports, err := p.run(ctx)
	if err != nil {
		return t.fail(ctx, err)
	}
	if p.asJSON {
		return t.printJSON(reports)
	}
	t.showReports(reports)
	return exitOK
}
