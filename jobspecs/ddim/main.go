// Command gangd-ddim is gangd's reference runner: a diffusion sampler with the exact denoiser of a procedural bank of
// clips. It needs no GPU. Under a keeper, it speaks the runner protocol. Standalone, it renders one video from its
// flags:
//
//	gangd-ddim -prompt "a red ball bounces over a blue sea" -world 4 -params '{"steps": 50}' -out /tmp/sea
//
// The header of ddim.nomad.hcl describes its params and faults, and package sampler describes its method.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/jobspecs/ddim/allreduce"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := runMain(ctx, os.Args[1:])
	stop()
	os.Exit(code)
}

// runMain runs the command, and returns its exit code: 0 for success, 1 for failure, and 2 for a usage error.
func runMain(ctx context.Context, args []string) int {
	p := &program{gpuUUID: ownGPU(), log: log.New(os.Stderr, "gangd-ddim: ", 0)}
	var cli standalone
	flags := flag.NewFlagSet("gangd-ddim", flag.ContinueOnError)
	flags.DurationVar(&p.loadTime, "load", 0, "simulated `duration` of loading the weights")
	flags.DurationVar(&p.joinTimeout, "join-timeout", allreduce.DefaultJoinTimeout, "timeout for all ranks to join at startup")
	flags.DurationVar(&p.peerTimeout, "peer-timeout", allreduce.DefaultOpTimeout, "timeout for a rank to respond within a step")
	mute := flags.String("mute", "", "fault injection: the process with this `LOCAL_RANK` connects to its keeper but sends nothing")
	p.models.registerFlags(flags)
	cli.registerFlags(flags)
	flags.Usage = func() {
		fmt.Fprintf(flags.Output(), "usage: gangd-ddim [flags]\n\nRuns under a keeper if %s is set; otherwise renders one video standalone from -prompt or -params.\n\n", runner.EnvSocket)
		flags.PrintDefaults()
	}
	switch err := flags.Parse(args); {
	case errors.Is(err, flag.ErrHelp):
		return 0
	case err != nil:
		return 2
	case flags.NArg() > 0:
		p.log.Printf("unexpected argument %q", flags.Arg(0))
		return 2
	}
	if cli.isRequested() {
		return cli.run(ctx, p)
	}
	serve := func() error { return runner.Serve(ctx, keeperProgram{p}) }
	if *mute != "" && *mute == os.Getenv("LOCAL_RANK") {
		serve = func() error { return stayMute(ctx) }
	}
	started := time.Now()
	switch err := serve(); {
	case errors.Is(err, runner.ErrNoSocket):
		p.log.Printf("%v; use -prompt to render a video standalone", err)
		return 2
	case err != nil:
		p.log.Printf("after %v: %v", time.Since(started).Round(time.Millisecond), err)
		return 1
	}
	return 0
}
