package run

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os/signal"
	"strings"
	"syscall"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/connect"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/fetch"
	"github.com/gangd/gangd/internal/command/internal/gangfile"
	"github.com/gangd/gangd/internal/command/internal/imageimport"
	"github.com/gangd/gangd/internal/command/internal/program"
	"github.com/gangd/gangd/internal/command/internal/runfile"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/command/internal/upload"
	"github.com/gangd/gangd/internal/command/internal/view"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/safetext"
)

// Command implements "gangd run".
type Command struct {
	options   *runfile.Options
	connector connect.Connector
	detach    bool
	asJSON    bool
	printFile bool
	output    string

	// program receives the program's output, and status receives gangd's own lines, all on standard error.
	// Run sets both.
	program, status *terminal.Terminal
}

// Describe returns the command's name and help text.
func (*Command) Describe() cmdline.Description {
	return cmdline.Description{
		Name:      "run",
		Arguments: " -- COMMAND [ARG...]",
		Normalize: runfile.Normalize,
		Synopsis:  "Run a command on GPUs, and stream its output",
		Text: "Uploads the current directory without the files that git ignores, and runs COMMAND in a\n" +
			"copy of it, once on each node. No shell interprets the arguments. The files that it\n" +
			"writes there are its output. An untracked credential, such as .env or a private key, must\n" +
			"be ignored, or named with -include.\n\n" +
			"    gangd run -gpus 8 -checkpoint -o results -- python train.py --lr 3e-4\n\n" +
			"A program that fails is not retried. One that is preempted or loses a node starts again.\n" +
			"Ctrl-C or SIGTERM cancels the gang, but a closed terminal or a lost connection does not.\n\n" +
			"Exits with the program's exit code, or 128 plus the number of the signal that killed it.\n" +
			"Exits with 1 if the gang is refused or ends for another reason, or if lines of its output\n" +
			"are missing, and with 130 after Ctrl-C or SIGTERM.",
	}
}

// Flags declares the command's options.
func (cmd *Command) Flags(t *terminal.Terminal, flags *flag.FlagSet) {
	// With the prefix, a caller can supply a value such as HTTPS_PROXY without affecting this command.
	getenv := func(name string) string { return cmp.Or(t.Getenv("GANGD_ENV_"+name), t.Getenv(name)) }
	cmd.options = runfile.NewOptions(flags, getenv)
	flags.BoolVar(&cmd.detach, "detach", false, "Print the gang's ID and exit as soon as it is accepted.")
	flags.BoolVar(&cmd.asJSON, "json", false, "With -detach, print the accepted gangs as JSON.")
	flags.BoolVar(&cmd.printFile, "print", false, "Print the equivalent gang file instead of running it.")
	flags.StringVar(&cmd.output, "o", "", "After a success, download the output to `DIRECTORY`. An earlier download is moved\naside. The final checkpoint goes to DIRECTORY/"+gang.CheckpointFolder+".")
	cmd.connector.Declare(flags)
}

// Run executes the command, and returns its exit code.
func (cmd *Command) Run(ctx context.Context, t *terminal.Terminal, argv []string) int {
	cmd.program = t
	cmd.status = t.OnStderr()
	if code := cmd.preflight(ctx, argv); code != exit.OK {
		return code
	}
	if cmd.printFile {
		return cmd.print(argv)
	}
	c, err := cmd.connector.Connect(ctx, t)
	if err != nil {
		return cmdline.FailConnect(ctx, t, err)
	}
	return cmd.submitAndFollow(ctx, c, argv)
}

// Check validates the options and arguments.
func (cmd *Command) Check(argv []string) error {
	switch {
	case cmd.detach && cmd.output != "":
		return errors.New("-o cannot be used with -detach; use gangd download afterwards")
	case cmd.asJSON && !cmd.detach:
		return errors.New("-json requires -detach")
	case cmd.detach && cmd.options.Terminal:
		return errors.New("-t cannot be used with -detach")
	}
	return cmp.Or(cmd.options.Check(argv), program.CheckWords(argv))
}

// print writes the gang file, if it is valid.
func (cmd *Command) print(argv []string) int {
	if !cmd.hasProject() {
		cmd.options.Project = ""
	}
	draft := cmd.options.Draft(argv)
	file := draft.File()
	// A valid request does not guarantee a usable file: the name of a secret may be invalid for a variable.
	if _, err := config.ExpandVariables("<stdin>", file.Source, config.VariableInputs{Assignments: file.Assignments}); err != nil {
		return cmd.refuse(err)
	}
	if _, err := draft.Request(placeholderProject); err != nil {
		return cmd.refuse(err)
	}
	_, _ = safetext.Unwrap(cmd.program.Out).Write(file.Source) // HCL escapes control characters
	return exit.OK
}

func (cmd *Command) submitAndFollow(ctx context.Context, c *client.Client, argv []string) int {
	if cmd.output != "" {
		if err := fetch.CheckDestination(cmd.output, true); err != nil {
			fmt.Fprintf(cmd.status.Err, "Error: cannot write to %s: %v\n", cmd.output, err)
			return exit.Usage
		}
	}
	// A mistyped option should not wait for the project to be packed.
	if _, err := cmd.options.Draft(argv).Request(placeholderProject); err != nil {
		return cmd.refuse(err)
	}
	if err := checkModel(ctx, c, cmd.options.Model()); errors.As(err, new(*gang.RefusedError)) {
		return cmd.refuse(err)
	} else if err != nil {
		return cmdline.Fail(ctx, cmd.status, err)
	}
	uploads := upload.NewUploader(ctx, c)
	awaitSource := cmd.findSource(ctx)
	archive, err := cmd.packProject(ctx, uploads, argv)
	if err != nil {
		return cmdline.Fail(ctx, cmd.status, cmdline.WithCode(client.CodeRefused, err))
	}
	if len(archive.Parts) == 0 {
		cmd.options.Project = ""
	}
	request, err := cmd.options.Draft(argv).Request(archive.IDs())
	if err == nil {
		err = checkFeasible(ctx, c, uploads, request, argv, archive)
	}
	if err != nil {
		return cmd.refuse(err)
	}
	progress := cmd.status.Err
	if cmd.asJSON {
		progress = io.Discard
		upload.PrintNotes(cmd.status.Err, archive)
	}
	if err := uploads.SendProjects(ctx, progress, archive); err != nil {
		return cmdline.Fail(ctx, cmd.status, err)
	}
	request.Source = awaitSource(archive)

	if ctx.Err() != nil {
		return exit.Interrupted
	}
	// A closed pipe, as after "| head", must not kill the command before it has cancelled its gang, or reported that
	// the gang continues.
	signal.Ignore(syscall.SIGPIPE)
	accepted, err := cmd.submit(ctx, c, func(ctx context.Context, c *client.Client) (client.Gangs, error) { return c.Submit(ctx, request) })
	if refusal := gangfile.AsRefusal(err); errors.As(refusal, new(*gang.RefusedError)) {
		return cmd.refuse(refusal)
	}
	if err != nil {
		return cmdline.Fail(ctx, cmd.status, err)
	}
	return cmd.cancelOnInterrupt(ctx, c, accepted.Gangs[0], func() int {
		switch {
		case ctx.Err() != nil:
			return exit.Interrupted
		case cmd.detach:
			return view.PrintIDs(cmd.program, accepted, cmd.asJSON)
		case cmd.options.Terminal:
			return cmd.attach(ctx, c, accepted.Gangs[0], argv)
		}
		return cmd.follow(ctx, c, accepted.Gangs)
	})
}

// placeholderProject lets a request be validated before its project is packed.
var placeholderProject = []string{"sha256:" + strings.Repeat("0", 64)}

// submission sends the request that creates a gang or an array.
type submission func(context.Context, *client.Client) (client.Gangs, error)

// submit sends the request. After an interrupt, it continues until it knows whether there is a gang to cancel.
func (cmd *Command) submit(ctx context.Context, c *client.Client, send submission) (client.Gangs, error) {
	submitting, abort := withInterruptGrace(ctx)
	defer abort()
	var withdrawn bool
	importing := func() { // the agent has just responded that no gang exists yet
		if ctx.Err() != nil {
			withdrawn = true
			abort()
		}
	}
	accepted, err := imageimport.Await(cmd.status, c, importing, func(c *client.Client) (client.Gangs, error) { return send(submitting, c) })
	if err != nil && ctx.Err() != nil && !withdrawn && connect.IsOutage(err) {
		cmd.status.Warn("the agent has not answered, and may have accepted the gang. To check: gangd status")
	}
	imageimport.PrintWarnings(cmd.status, accepted)
	return accepted, err
}
