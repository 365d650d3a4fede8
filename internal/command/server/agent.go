package server

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/agent"
	"github.com/gangd/gangd/internal/command/internal/buildinfo"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/scheduler/replay"
)

// AgentCommand implements "gangd agent".
type AgentCommand struct {
	dev       bool
	files     cmdline.StringList
	recording recordFlags
}

// Describe returns the command's name and help text.
func (*AgentCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:     "agent",
		Synopsis: "Run an agent",
		Text: "Runs an agent until it receives SIGINT or SIGTERM. One agent is elected leader.\n" +
			"Followers forward requests to it, and take over if it fails.\n\n" +
			"On SIGHUP it reloads tenants, tiers, limits, models, prices, pools and moderation.\n\n" +
			"Use -record to record the scheduler's events and decisions for gangd sim -replay.",
	}
}

// Flags declares the command's options.
func (cmd *AgentCommand) Flags(_ *terminal.Terminal, flags *flag.FlagSet) {
	cmd.recording.declare(flags)
	flags.Var(&cmd.files, "config", "Path to an HCL configuration `FILE`, or to a directory of *.hcl files. May be\nrepeated.")
	flags.BoolVar(&cmd.dev, "dev-config", false, "Merge the files' videos blocks instead of rejecting duplicates. Used by gangd dev.")
}

// Run executes the command, and returns its exit code.
func (cmd *AgentCommand) Run(ctx context.Context, t *terminal.Terminal, args []string) int {
	switch {
	case len(args) > 0:
		return cmdline.UsageError(t, "unexpected argument %q", args[0])
	case len(cmd.files) == 0:
		return cmdline.UsageError(t, "-config is required")
	}
	if err := cmd.recording.validate(); err != nil {
		return cmdline.UsageError(t, "%v", err)
	}
	load := config.LoadAgent
	if cmd.dev {
		load = config.LoadDevAgent
	}
	return runAgent(ctx, t, func() (*config.Agent, error) { return load(cmd.files...) }, cmd.recording)
}

// recordFlags holds the options that configure the scheduler's recording.
type recordFlags struct {
	path              string
	maxMiB, keepFiles int
}

func (r *recordFlags) declare(f *flag.FlagSet) {
	f.StringVar(&r.path, "record", "", "Record scheduler events and decisions to `FILE` while this agent is the leader. The\n"+
		"file rotates to FILE.1, FILE.2 and so on when it is full and when the agent becomes\n"+
		"leader. Each file starts with a snapshot and can be replayed on its own.")
	f.IntVar(&r.maxMiB, "record-mib", 64, "Rotate the recording at this size in `MIB`, not counting the initial snapshot.")
	f.IntVar(&r.keepFiles, "record-keep", 4, "Keep `N` rotated recording files.")
}

func (r *recordFlags) validate() error {
	if r.maxMiB < 1 || r.maxMiB > 1<<20 {
		return fmt.Errorf("invalid -record-mib %d: must be between 1 and %d", r.maxMiB, 1<<20)
	}
	if r.keepFiles < 0 || r.keepFiles > 1000 {
		return fmt.Errorf("invalid -record-keep %d: must be between 0 and 1000", r.keepFiles)
	}
	return nil
}

// recorder returns the writer of the recording, or nil if recording is disabled.
func (r *recordFlags) recorder(log hclog.Logger) *replay.Writer {
	if r.path == "" {
		return nil
	}
	return replay.NewWriter(replay.Options{Path: r.path, MaxBytes: int64(r.maxMiB) << 20, Keep: r.keepFiles, Version: buildinfo.Version, Log: log.Named("record")})
}

// runAgent loads the configuration, and serves until ctx ends. The end of ctx is not an error.
func runAgent(ctx context.Context, t *terminal.Terminal, load agent.ConfigLoader, rec recordFlags) int {
	reload := make(chan os.Signal, 1)
	signal.Notify(reload, syscall.SIGHUP)
	defer signal.Stop(reload)
	cfg, err := load()
	if err != nil {
		fmt.Fprintln(t.Err, err)
		return exit.Usage
	}
	log := hclog.New(&hclog.LoggerOptions{
		Name: "gangd", Level: hclog.LevelFromString(cfg.LogLevel), JSONFormat: cfg.LogJSON, Output: t.Err,
	})
	opts := agent.Options{Version: buildinfo.Version, Recorder: rec.recorder(log), Reload: reload, LoadConfig: load}
	if opts.Recorder != nil {
		defer opts.Recorder.Close()
	}
	if err := agent.Serve(ctx, cfg, opts, log); err != nil && !errors.Is(err, context.Canceled) {
		fmt.Fprintf(t.Err, "Error: %v\n", err)
		return exit.Refused
	}
	return exit.OK
}
