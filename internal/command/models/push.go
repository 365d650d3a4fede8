package models

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/command/internal/upload"
	"github.com/gangd/gangd/internal/credential"
	"github.com/gangd/gangd/internal/fleet/catalog"
)

// PushCommand implements "gangd model push".
type PushCommand struct {
	subcommand
	opts    client.PushOptions
	include cmdline.StringList
	from    string
	partial bool
}

// Describe returns the command's name and help text.
func (*PushCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:      "model push",
		Arguments: " NAME [DIR]",
		Synopsis:  "Add a version of a model, from a directory or a run",
		Text: "DIR is a plain directory, or a repository or snapshot in a Hugging Face cache. Only\n" +
			"missing data is sent, so repeat the command to resume. The first version becomes\ncurrent; later ones wait for a rollout or promotion.\n\n" +
			"With -from, the cluster copies a gang's files instead, and the version records the gang\n" +
			"and its commit. GANG may be the name or a prefix of your own gang. PATH is a directory\n" +
			"or file of its output. The path checkpoint is its newest checkpoint, even while it runs.",
	}
}

// Flags declares the command's options.
func (cmd *PushCommand) Flags(t *terminal.Terminal, flags *flag.FlagSet) {
	cmd.subcommand.Flags(t, flags)
	flags.StringVar(&cmd.from, "from", "", "Push the files of `GANG[:PATH]` instead of DIR.")
	flags.BoolVar(&cmd.partial, "partial", false, "With -from, also accept output that is incomplete, or of a failed or cancelled gang.")
	flags.StringVar(&cmd.opts.Revision, "revision", "", "The branch, tag or commit `NAME` in a Hugging Face cache. Default: main.")
	flags.BoolVar(&cmd.opts.Repair, "repair", false, "Upload everything, replacing data that is corrupt in the blob store.")
	flags.Var(&cmd.include, "include", "Push this `FILE` of DIR or PATH even if it is a credential. May be repeated.")
}

// Run executes the command, and returns its exit code.
func (cmd *PushCommand) Run(ctx context.Context, t *terminal.Terminal, args []string) int {
	switch {
	case (cmd.from == "") == (len(args) == 1):
		return cmdline.UsageError(t, "specify either NAME DIR or NAME -from GANG[:PATH]")
	case cmd.from == "" && cmd.partial:
		return cmdline.UsageError(t, "-partial needs -from")
	case cmd.from != "" && cmd.opts.Revision != "":
		return cmdline.UsageError(t, "-revision cannot be combined with -from")
	}
	d := cmd.Describe()
	if cmd.from != "" {
		d.Arguments = " NAME"
	}
	return cmd.run(ctx, t, d, args, cmd.push)
}

func (cmd *PushCommand) push(ctx context.Context, c *modelCall) (any, error) {
	if err := catalog.CheckName(c.args[0]); err != nil {
		return nil, usageError(err.Error())
	}
	push := cmd.pushDirectory
	if cmd.from != "" {
		push = cmd.pushFromRun
	}
	v, err := push(ctx, c)
	if err != nil || c.asJSON {
		return v, err
	}
	if m, err := c.client.RegistryModel(ctx, c.name); err == nil && m.Current != v.Digest {
		fmt.Fprintln(c.t.Err, `This is not the current version: deploy it with "gangd model rollout" or "gangd model promote".`)
	}
	return v, nil
}

// progressInterval returns the shortest time between two reports of progress.
func progressInterval(c *modelCall) time.Duration {
	if c.t.Live {
		return 100 * time.Millisecond
	}
	return 10 * time.Second
}

func (cmd *PushCommand) pushDirectory(ctx context.Context, c *modelCall) (client.ModelVersion, error) {
	if _, err := os.Stat(c.args[1]); err != nil {
		return client.ModelVersion{}, usageError(err.Error())
	}
	var last client.PushProgress
	started := c.t.Now()
	drawnAt := started
	cmd.opts.Progress = func(p client.PushProgress) {
		last = p
		if c.t.Now().Sub(drawnAt) >= progressInterval(c) {
			drawnAt = c.t.Now()
			c.report(pushBar(p, drawnAt.Sub(started)))
		}
	}
	cmd.opts.Check = func(dir string, names []string) error {
		return refuseModelCredentials(upload.CredentialFinder(ctx, c.t), dir, names, cmd.include)
	}
	v, err := c.client.PushModel(ctx, c.name, c.args[1], cmd.opts)
	if err != nil || c.asJSON {
		return v, err
	}
	c.report("")
	fmt.Fprintf(c.t.Err, "Uploaded %s of %s\n", display.Bytes(last.Uploaded), display.Bytes(last.Total))
	return v, nil
}

func refuseModelCredentials(finder *credential.Finder, dir string, names, include []string) error {
	for _, included := range include {
		if !slices.Contains(names, filepath.Clean(included)) {
			return fmt.Errorf("cannot include %q: the model has no such file; give its path relative to %s", included, dir)
		}
	}
	findings, err := finder.Search(dir, names)
	if err != nil {
		return err
	}
	findings = slices.DeleteFunc(findings, func(found credential.Finding) bool {
		return slices.ContainsFunc(include, func(included string) bool { return filepath.Clean(included) == found.Name })
	})
	return credential.Refusal("the model", findings,
		"To leave it out, move it out of the directory.",
		"To give a gang a secret, move the file, and pass the value with -secret-env or secret_env.",
		"To upload it anyway, pass -include FILE. Every gang that uses the model can then read it.")
}

func pushBar(p client.PushProgress, elapsed time.Duration) string {
	const width = 24
	filled := int(width * p.Done / p.Total)
	rate := float64(p.Done) / elapsed.Seconds()
	return fmt.Sprintf("[%s%s] %3d%%  %s of %s  %s/s  ETA %s", strings.Repeat("#", filled), strings.Repeat(".", width-filled),
		100*p.Done/p.Total, display.Bytes(p.Done), display.Bytes(p.Total), display.Bytes(int64(rate)),
		display.Duration(time.Duration(float64(p.Total-p.Done)/rate)*time.Second))
}
