package simulation

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/sim"
	"github.com/gangd/gangd/internal/sim/armada"
	"github.com/gangd/gangd/internal/sim/trace"
	"github.com/gangd/gangd/internal/timespan"
)

// TraceCommand implements "gangd trace".
type TraceCommand struct {
	Options
	cluster, estimates string
	input              trace.Options
	tiers              []trace.TierRule
	checkpoint         gang.Checkpoint
	export, exportDir  string
	fleets             fleetFlags
}

// Describe returns the command's name and help text.
func (*TraceCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:      "trace",
		Arguments: " FILE.csv",
		Synopsis:  "Simulate a workload trace",
		Text: "Runs the jobs in a trace through the agent's scheduler in simulated time, and prints\n" +
			"the results by tier and size. Time starts at the first job. Does not require an agent.\n\n" +
			"Reads CSV, the output of sacct -P, and Standard Workload Format. CSV needs the columns\n" +
			"submit_s, gpus, and duration_s or start and end. See \"gangd help trace-formats\" for the\n" +
			"others. Skipped rows, unused columns and progress are reported on standard error.\n\n" +
			"Lanes open and close as in an agent with default settings. To change the idle timeout,\n" +
			"set lane_idle in a start block of the cluster file.\n\n" +
			"If the cluster file has pool blocks, compares the cost and waits of a fixed, a\n" +
			"threshold-based and a planned fleet instead.\n\n" +
			"A multi-node job uses as few nodes as possible, and its GPU count is rounded up to\n" +
			"divide evenly among them.\n" +
			fmt.Sprintf("The default limits are %d jobs, %d MiB per file and %d KiB per line.\n\n", trace.MaxJobs, trace.MaxBytes>>20, trace.MaxLineBytes>>10) +
			"Exits with 0 if the simulation completed, even if jobs failed, and 2 if an input\n" +
			"cannot be read.",
	}
}

// Flags declares the command's options.
func (cmd *TraceCommand) Flags(_ *terminal.Terminal, f *flag.FlagSet) {
	cmd.Options.Declare(f)
	f.BoolVar(&cmd.asJSON, "json", false, "Print a JSON array with one report per policy. See \"gangd help reports\".")
	f.BoolVar(&cmd.check, "check", false, "Check the scheduler's invariants after every event. Slows the simulation.")
	f.StringVar(&cmd.cluster, "cluster", "", "Scenario `FILE` that defines the cluster and, optionally, tiers, tenants, models and\n"+
		"node events. Its gangs are ignored. Required.")
	f.StringVar(&cmd.estimates, "estimates", "given", "The `SOURCE` of the run time estimates that the scheduler sees:\n"+
		"  given         the estimate column, or the true run time if it is missing\n"+
		"  none          no estimate, as for a job that is submitted without one\n"+
		"  exact         the true run time\n"+
		"  factor:N      the true run time multiplied by N\n"+
		"  class-median  the median of the last 101 finished gangs with the same tenant,\n"+
		"                tier, model and GPU count. With fewer than 5 samples, falls back\n"+
		"                to all tenants, then the tier, then all gangs, then 10m.")
	cmd.declareInput(f)
	cmd.fleets.declare(f)
	f.Func("tier", "A `RULE` that assigns a tier to jobs without one: TIER or TIER:CONDITION,...\n"+
		"Conditions are min-gpus=N, max-gpus=N, max-estimate=DURATION and tenant=NAME.\n"+
		"May be repeated; the first match wins. The default tier is "+config.DefaultTier+".\n"+
		"max-estimate uses the trace's estimate, regardless of -estimates.", func(text string) error {
		r, err := trace.ParseTierRule(text)
		cmd.tiers = append(cmd.tiers, r)
		return err
	})
	timespan.Var(f, &cmd.checkpoint.Every, "checkpoint-every", 0, "Checkpoint each gang after every `DURATION` of run time. By default, gangs do not\n"+
		"checkpoint and lose all progress when stopped.")
	timespan.Var(f, &cmd.checkpoint.Cost, "checkpoint-cost", 5*time.Second, "The `DURATION` of an on-demand checkpoint.")
	timespan.Var(f, &cmd.checkpoint.Restore, "checkpoint-restore", 15*time.Second, "The `DURATION` of restoring a checkpoint.")
	f.StringVar(&cmd.export, "export", "", "Export the input for the simulator `NAME` instead of simulating. Only armada is\n"+
		"supported; it writes cluster.yaml, workload.yaml and config.yaml.")
	f.StringVar(&cmd.exportDir, "export-dir", ".", "Output `DIR` for -export.")
}

// declareInput declares the flags that control how the file is read.
func (cmd *TraceCommand) declareInput(f *flag.FlagSet) {
	cmd.input.Titles = make(map[string]string)
	f.Func("column", "Map a column to a different CSV header, as `COLUMN=TITLE`. May be repeated.", func(text string) error {
		column, title, _ := strings.Cut(text, "=")
		if title == "" {
			return errors.New("expected COLUMN=TITLE, such as gpus=num_gpu")
		}
		cmd.input.Titles[column] = title
		return nil
	})
	f.StringVar(&cmd.input.Locale.Decimal, "decimal", "", "The decimal `MARK`, point or comma. Needed only if the numbers are ambiguous.")
	f.StringVar(&cmd.input.Locale.DateOrder, "date-order", "", "The `ORDER` of day and month, dmy or mdy. Needed only if the dates are ambiguous.")
	f.IntVar(&cmd.input.Head, "head", 0, "Read only the first `N` jobs in the file.")
	f.IntVar(&cmd.input.MaxJobs, "max-jobs", trace.MaxJobs, "Refuse a trace with more than `N` jobs. The file size limit grows with it.")
}

func (cmd *TraceCommand) validate() error {
	if err := cmd.Options.validate(); err != nil {
		return err
	}
	if err := checkNotNegative([]durationFlag{
		{"checkpoint-every", cmd.checkpoint.Every}, {"checkpoint-cost", cmd.checkpoint.Cost}, {"checkpoint-restore", cmd.checkpoint.Restore},
	}); err != nil {
		return err
	}
	if cmd.cluster == "" {
		return errors.New("-cluster is required: specify a scenario file that defines the cluster")
	}
	if cmd.export != "" && cmd.export != "armada" {
		return fmt.Errorf("invalid -export %s: only armada is supported", cmd.export)
	}
	_, err := trace.NewEstimator(cmd.estimates)
	return err
}

// Run executes the command, and returns its exit code.
func (cmd *TraceCommand) Run(ctx context.Context, t *terminal.Terminal, args []string) int {
	if len(args) != 1 {
		return cmdline.UsageError(t, "trace takes one FILE.csv, or - for standard input")
	}
	if err := cmd.validate(); err != nil {
		return cmdline.UsageError(t, "%v", err)
	}
	return cmd.trace(ctx, t, args[0])
}

func (cmd *TraceCommand) trace(ctx context.Context, t *terminal.Terminal, path string) int {
	scenario, err := cmd.loadScenario(t, path)
	if err != nil {
		return cmdline.FailInput(t, err)
	}
	hasPools := len(scenario.Capacity.Pools) > 0
	if err := cmd.checkPools(hasPools); err != nil {
		return cmdline.UsageError(t, "%v", err)
	}
	if cmd.export != "" {
		return cmd.writeExport(ctx, t, scenario)
	}
	s := &simulator{
		Options: &cmd.Options, scenario: scenario, now: t.Now, progress: t.Err, title: filepath.Base(cmdline.FileName(path)),
		newEstimator: func() sim.Estimator {
			e, _ := trace.NewEstimator(cmd.estimates) // validate has accepted the value
			return e
		},
	}
	if hasPools {
		return compareFleets(ctx, t, s, &cmd.fleets)
	}
	return printReports(ctx, t, s)
}

// loadScenario builds a scenario from a trace and a cluster file.
func (cmd *TraceCommand) loadScenario(t *terminal.Terminal, path string) (*config.Scenario, error) {
	src, err := cmdline.ReadFile(t, cmd.cluster)
	if err != nil {
		return nil, err
	}
	clusterScenario, err := config.ParseScenario(cmd.cluster, src)
	if err != nil {
		return nil, err
	}
	parsed, err := readTrace(t, path, cmd.input)
	if err != nil {
		return nil, err
	}
	w := trace.Workload{File: cmdline.FileName(path), Jobs: parsed.Jobs, Tiers: cmd.tiers}
	if cmd.checkpoint.Every > 0 {
		w.Checkpoint = &cmd.checkpoint
	}
	s, roundedUp, err := w.Scenario(clusterScenario)
	if err != nil {
		return nil, err
	}
	notes := append(parsed.Notes, parsed.Warnings(&clusterScenario.Rules)...)
	if cmd.estimates == "given" {
		notes = append(notes, parsed.EstimateWarning()...)
	}
	for _, note := range notes {
		fmt.Fprintln(t.Err, note)
	}
	if roundedUp > 0 {
		fmt.Fprintf(t.Err, "Read %s; rounded up the GPU count of %d to divide evenly among nodes.\n", display.Count(len(parsed.Jobs), "job"), roundedUp)
	} else if len(notes) > 0 {
		fmt.Fprintf(t.Err, "Read %s.\n", display.Count(len(parsed.Jobs), "job"))
	}
	cmd.failures.AddTo(s)
	return s, nil
}

func readTrace(t *terminal.Terminal, path string, o trace.Options) (trace.Trace, error) {
	in := t.In
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return trace.Trace{}, err
		}
		defer f.Close()
		in = f
	}
	return trace.Read(cmdline.FileName(path), in, o)
}

// writeExport writes the scenario as the input files of Armada's simulator.
func (cmd *TraceCommand) writeExport(ctx context.Context, t *terminal.Terminal, s *config.Scenario) int {
	for _, file := range []struct {
		name  string
		write func(io.Writer) error
	}{
		{"cluster.yaml", func(w io.Writer) error { return armada.WriteCluster(w, s) }},
		{"workload.yaml", func(w io.Writer) error { return armada.WriteWorkload(w, s, cmd.failures.Seed) }},
		{"config.yaml", func(w io.Writer) error { return armada.WriteConfig(w, s) }},
	} {
		path := filepath.Join(cmd.exportDir, file.name)
		var text bytes.Buffer
		if err := errors.Join(file.write(&text), os.WriteFile(path, text.Bytes(), 0o644)); err != nil {
			return cmdline.Fail(ctx, t, fmt.Errorf("export %s: %w", path, err))
		}
		fmt.Fprintln(t.Out, path)
	}
	return exit.OK
}
