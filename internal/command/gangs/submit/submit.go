package submit

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/fetch"
	"github.com/gangd/gangd/internal/command/internal/follow"
	"github.com/gangd/gangd/internal/command/internal/gangfile"
	"github.com/gangd/gangd/internal/command/internal/gangflags"
	"github.com/gangd/gangd/internal/command/internal/imageimport"
	"github.com/gangd/gangd/internal/command/internal/logstream"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/command/internal/upload"
	"github.com/gangd/gangd/internal/command/internal/view"
	"github.com/gangd/gangd/internal/gang"
)

// followOptions holds the options that say what to do once the gangs are accepted.
type followOptions struct {
	detach, asJSON bool
	logs           bool
	output         string
	finalIndex     int // position of the gang whose artifact is downloaded
}

func (o *followOptions) check() error {
	switch {
	case o.detach && o.output != "":
		return errors.New("-o cannot be used with -detach")
	case o.detach && o.logs:
		return errors.New("-logs cannot be used with -detach")
	}
	return nil
}

// Command implements "gangd submit".
type Command struct {
	followOptions
	inputs gangfile.Inputs
	labels gangflags.Labels
}

// Describe returns the command's name and help text.
func (*Command) Describe() cmdline.Description {
	return cmdline.Description{
		Name:      "submit",
		Arguments: " FILE",
		Synopsis:  "Submit gangs and follow their progress",
		Text: "Atomically submits all gangs in an HCL or JSON file, and follows them until they\n" +
			"finish. Use - to read from standard input. Interrupting the command does not cancel\n" +
			"the gangs.\n\n" +
			"FILE may also be a Nomad batch job, which runs as one gang. That requires the nomad\n" +
			"command on PATH. To see all that differs from Nomad, use gangd validate.\n\n" +
			"Exits with 0 if all gangs succeed; 1 if any is rejected, fails or is cancelled; and\n" +
			"2 if the file cannot be read.",
	}
}

// Flags declares the command's options.
func (cmd *Command) Flags(t *terminal.Terminal, flags *flag.FlagSet) {
	cmd.inputs.Declare(t, flags)
	cmd.labels = gangflags.Labels{}
	flags.Var(cmd.labels, "label", "Add a label to every gang, as `KEY=VALUE`. May be repeated.")
	flags.BoolVar(&cmd.detach, "detach", false, "Print the gang IDs and exit as soon as the gangs are accepted.")
	flags.BoolVar(&cmd.logs, "logs", false, "Stream the ranks' output to standard error.")
	flags.BoolVar(&cmd.asJSON, "json", false, "Print the final status as JSON. With -detach, print the initial status.")
	flags.StringVar(&cmd.output, "o", "", "Download the output to `PATH` when the gang succeeds. An earlier download is moved aside.")
}

// Check validates the options and arguments.
func (cmd *Command) Check(args []string) error {
	if len(args) != 1 {
		return errors.New("submit takes one FILE, or - for standard input")
	}
	return cmd.check()
}

// Run executes the command, and returns its exit code.
func (cmd *Command) Run(ctx context.Context, t *terminal.Terminal, c *client.Client, args []string) int {
	return cmd.submit(ctx, t, c, args[0])
}

func (cmd *Command) submit(ctx context.Context, t *terminal.Terminal, c *client.Client, path string) int {
	opts := cmd.followOptions
	uploads := upload.NewUploader(ctx, c)
	f, code := gangfile.Load(ctx, t, path, &cmd.inputs, uploads.Has)
	if code != exit.OK {
		return code
	}
	if err := f.AddLabels(path, cmd.labels); err != nil {
		fmt.Fprintln(t.Err, err)
		return exit.Usage
	}
	opts.finalIndex = finalGang(f.Specs)
	if opts.output != "" && opts.finalIndex < 0 {
		fmt.Fprintf(t.Err, "Error: -o requires a single gang, or a pipeline that ends in one, but %s defines %d\n", path, gang.CountGangs(f.Specs))
		return exit.Usage
	}
	if opts.output != "" { // check now, instead of after the gang has run
		if err := fetch.CheckDestination(opts.output, f.Job != nil); err != nil {
			fmt.Fprintf(t.Err, "Error: cannot write to %s: %v\n", opts.output, err)
			return exit.Usage
		}
	}
	if err := f.Uploads.CheckArguments(f.Specs, opts.output); err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	if err := uploads.SendFiles(ctx, f.Uploads.Files); err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	if err := uploads.SendProjects(ctx, t.Err, f.Uploads.Projects...); err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	accepted, err := imageimport.Submit(t, c, func(c *client.Client) (client.Gangs, error) { return f.Submit(ctx, c) })
	if err != nil {
		return gangfile.Fail(ctx, t, err, path, f)
	}
	if opts.detach {
		return view.PrintIDs(t, accepted, opts.asJSON)
	}
	return followGangs(ctx, t, c, accepted, opts)
}

// followGangs follows the gangs until they end, and returns the exit code.
func followGangs(ctx context.Context, t *terminal.Terminal, c *client.Client, accepted client.Gangs, opts followOptions) int {
	f := follow.New(t, c, accepted.Gangs, opts.asJSON)
	f.Downloads = opts.output != ""
	if opts.logs {
		f.SelectLogs(accepted.Gangs)
	}
	ended, err := f.Run(ctx)
	if err != nil {
		f.PrintStillRunning()
		return cmdline.Fail(ctx, t, err)
	}
	code := reportOutcome(ctx, t, f, ended, opts)
	view.WarnOfSeparateCopies(t, ended...)
	return f.ExitCode(ctx, code)
}

// reportOutcome reports the gangs that have ended, downloads the result, and returns the exit code.
func reportOutcome(ctx context.Context, t *terminal.Terminal, f *follow.Follower, ended []client.Gang, opts followOptions) int {
	if opts.asJSON {
		t.PrintJSON(client.Gangs{Gangs: ended, Total: len(ended)})
	}
	if opts.output != "" {
		if err := fetch.ClearEarlier(t, ended[opts.finalIndex], opts.output); err != nil {
			return cmdline.Fail(ctx, t, err)
		}
	}
	for _, g := range ended {
		if g.State != client.Succeeded {
			if !opts.asJSON {
				logstream.ShowTraceback(ctx, t, f.Client, g, f.FormatFailure)
			}
			return exit.Refused
		}
	}
	if opts.output == "" {
		return exit.OK
	}
	written, err := fetch.SubmitResult(ctx, t, f.Client, ended[opts.finalIndex], opts.output)
	if err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	if !opts.asJSON {
		fmt.Fprintf(t.Out, "    saved     %s\n", written)
	}
	return exit.OK
}

// finalGang returns the position, among the accepted gangs, of the only one that no other
// depends on. It returns -1 if there are several.
func finalGang(specs []gang.Spec) int {
	needed := make(map[string]bool)
	for _, s := range specs {
		for _, d := range s.After {
			needed[d.Target()] = true
		}
	}
	isFinal := func(s gang.Spec) bool { return !needed[s.Name] }
	at := slices.IndexFunc(specs, isFinal)
	if at < 0 || specs[at].Count() > 1 || slices.ContainsFunc(specs[at+1:], isFinal) {
		return -1
	}
	return gang.CountGangs(specs[:at])
}
