package server

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"

	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/connect"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/devcluster"
	"github.com/gangd/gangd/internal/node/gpulist"
)

// DevCommand implements "gangd dev".
type DevCommand struct {
	printEnv bool
	options  devcluster.Options
	flags    *flag.FlagSet
}

// Describe returns the command's name and help text.
func (*DevCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:     "dev",
		Synopsis: "Run a local cluster with simulated or real GPUs",
		Text: "Runs Consul, Nomad, simulated GPU nodes and a gangd agent on loopback, with the\n" +
			"template and video model \"ddim\". Ctrl-C stops the cluster, and deletes its data\n" +
			"unless it has a -data-dir. With one, running gangs save, and resume at the next start.\n\n" +
			"Needs Linux, and nomad and consul on PATH, but neither root nor a GPU.\n" +
			"All three servers require tokens. The gangd command gets its token by itself, if it is\n" +
			"run by root, by the user who started the cluster, or by the one who called sudo.\n\n" +
			"Commands of gangd run and Nomad jobs get this command's PATH. They run as you, or with\n" +
			"root as their tenant's user. gangd check runs as you, with python3 from that PATH.\n\n" +
			"Without root, lanes have no resource limits, and there is no run_as, other user or\n" +
			"image. A -config file cannot redefine the generated blocks, but its videos block is\n" +
			"merged, and its first model becomes the default. The cluster has no host volumes.",
	}
}

// Flags declares the command's options.
func (cmd *DevCommand) Flags(_ *terminal.Terminal, flags *flag.FlagSet) {
	cmd.flags = flags
	cmd.options.WeakIsolation = true // lets gangd run work on any kernel
	flags.IntVar(&cmd.options.Nodes, "nodes", devcluster.DefaultNodes, "Simulate `N` nodes with 8 GPUs each.")
	flags.BoolVar(&cmd.options.RealGPUs, "real-gpus", false, "Start one node with this machine's NVIDIA GPUs, instead of simulated nodes. Each\nGPU comes with an equal part of 75% of the machine's CPU and memory.")
	flags.IntVar(&cmd.options.Ports.Base, "base-port", devcluster.DefaultBasePort, "The first `PORT` of the cluster's range of 200. gangd listens on PORT+150.")
	flags.StringVar(&cmd.options.DataDir, "data-dir", "", "Keep gangs, results and templates in `DIR` across restarts. With -real-gpus,\nthe default is ~/.local/state/gangd/dev, or /var/lib/gangd-dev/UID under sudo, and\n-data-dir= keeps nothing.")
	flags.BoolVar(&cmd.printEnv, "env", false, "Start nothing, but print the running cluster's addresses and tokens for nomad,\nconsul and curl: eval \"$(gangd dev -env)\"")
	flags.IntVar(&cmd.options.ParkMiB, "park-mib", 0, "Let each lane of the template \"ddim\" park models in `N` MiB of host RAM.")
	flags.Var((*cmdline.StringList)(&cmd.options.Configs), "config", "An additional agent configuration `FILE`, with tenants or a videos block for example.\nMay be repeated.")
	flags.BoolVar(&cmd.options.Classifier, "classifier", false, "Moderate prompts and frames with the shipped classifier. Installs its packages\nwith pip, unless GANGD_CLASSIFIER_PYTHON names an interpreter that has them.")
	flags.StringVar(&cmd.options.ClassifierModels, "classifier-models", "", "Like -classifier, with the models that this TOML `FILE` lists.")
}

// Run executes the command, and returns its exit code.
func (cmd *DevCommand) Run(ctx context.Context, t *terminal.Terminal, args []string) int {
	if len(args) > 0 {
		return cmdline.UsageError(t, "unexpected argument %q", args[0])
	}
	if cmd.printEnv {
		return printDevEnvironment(ctx, t, cmd.options.Ports)
	}
	if cmd.options.RealGPUs && !cmdline.IsSet(cmd.flags, "data-dir") {
		dir, err := devcluster.DefaultDataDir()
		if err != nil {
			return cmdline.UsageError(t, "%v", err)
		}
		cmd.options.DataDir = dir
	}
	cmd.options.Classifier = cmd.options.Classifier || cmd.options.ClassifierModels != ""
	if cmd.options.RealGPUs && !cmdline.IsSet(cmd.flags, "nodes") {
		cmd.options.Nodes = 1
	}
	if err := cmd.options.Validate(); err != nil {
		return cmdline.UsageError(t, "%v", err)
	}
	for _, path := range cmd.options.Configs {
		if _, err := os.Stat(path); err != nil {
			return cmdline.UsageError(t, "invalid -config: %v", err)
		}
		if config.DeclaresAuth(path) {
			return cmdline.UsageError(t, "%s has an auth block, but gangd dev configures authentication itself: remove the block", path)
		}
	}
	if err := runDev(ctx, t, cmd.options); err != nil {
		fmt.Fprintf(t.Err, "Error: %v\n", err)
		return exit.Refused
	}
	return exit.OK
}

func runDev(ctx context.Context, t *terminal.Terminal, o devcluster.Options) error {
	cluster, err := devcluster.New(ctx, o)
	if ctx.Err() != nil {
		return nil
	}
	if err != nil {
		return err
	}
	if _, err := exec.LookPath("ffmpeg"); err != nil {
		fmt.Fprintln(t.Err, "Warning: ffmpeg is not on PATH. Videos will be GIFs.")
	}
	if python := devcluster.PrivatePython(); python != "" {
		fmt.Fprintf(t.Err, "Warning: jobs run as their tenant's user, who cannot read %s. To use it, let all users read it, or run gangd dev without root.\n", python)
	}
	gpus := fmt.Sprintf("%d simulated GPUs", o.Nodes*devcluster.GPUsPerNode)
	if o.RealGPUs {
		warnAboutRealGPUs(t, cluster.RealGPUs())
		gpus = describeRealGPUs(cluster.RealGPUs())
	}
	fmt.Fprintln(t.Out, "==> Starting Consul, Nomad and gangd with", gpus)
	if err := cluster.Run(ctx, t.Out, func(info devcluster.Info) { showDevCluster(t, o, info, cluster.RealGPUs()) }); err != nil {
		return err
	}
	if o.DataDir == "" {
		fmt.Fprintln(t.Out, "\n==> Stopped the cluster and deleted its data")
	} else {
		fmt.Fprintln(t.Out, "==> Stopped the cluster. Its data is in", o.DataDir)
	}
	return nil
}

func showDevCluster(t *terminal.Terminal, o devcluster.Options, info devcluster.Info, realGPUs gpulist.List) {
	fmt.Fprintf(t.Out, `
  Videos:   %[1]s/ui/#token=%[2]s
  Console:  %[1]s/ui/cluster#token=%[2]s
  Logs:     %[3]s
  Reload:   kill -HUP %[4]d

In another terminal:

  export GANGD_ADDR=%[1]s
  gangd nodes
`, o.Ports.GangdURL(), info.Credentials.GangdToken, info.Logs, info.AgentPID)
	if o.RealGPUs {
		showRealGPUCommands(t, realGPUs)
	} else {
		fmt.Fprintln(t.Out, "  gangd run -gpus 2 -project= -- printenv CUDA_VISIBLE_DEVICES")
	}
	if o.Nodes > 1 {
		fmt.Fprintf(t.Out, "  gangd submit -o sea.mp4 %s\n", info.ExampleGang)
	}
	fmt.Fprintf(t.Out, "\nOnly you can use this cluster. For nomad, consul or curl, first run:\n\n  %s\n\n", connect.DevEnvironmentCommand(o.Ports))
	if o.DataDir == "" {
		fmt.Fprintln(t.Out, "==> Ready. Ctrl-C stops the cluster and deletes its data.")
	} else {
		fmt.Fprintln(t.Out, "==> Ready. Ctrl-C stops the cluster, and keeps its data in", o.DataDir)
	}
}

// printDevEnvironment implements gangd dev -env.
func printDevEnvironment(ctx context.Context, t *terminal.Terminal, ports devcluster.Ports) int {
	credentials, err := connect.DevCredentials(ctx, t, ports.GangdURL())
	if errors.Is(err, devcluster.ErrNoCluster) {
		err = fmt.Errorf("you have no development cluster with -base-port %d: start one with gangd dev", ports.Base)
	}
	if err != nil {
		fmt.Fprintf(t.Err, "Error: %v\n", err)
		return exit.Refused
	}
	fmt.Fprint(t.Out, credentials.Exports())
	return exit.OK
}
