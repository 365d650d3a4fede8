package command

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os/signal"
	"strings"
	"syscall"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/runfile"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/safetext"
)

// runFileName stands for the generated gang file, and makes its project relative to the working directory.
const runFileName = "-"

// RunCommand implements "gangd run".
type RunCommand struct {
	options   *runfile.Options
	connector Connector
	detach    bool
	printFile bool
	output    string

	// program receives the program's output, and status receives gangd's own lines, all on standard error.
	// Run sets both.
	program, status *terminal
}

// Describe returns the command's name and help text.
func (*RunCommand) Describe() Description {
	return Description{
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
func (cmd *RunCommand) Flags(t *terminal, flags *flag.FlagSet) {
	cmd.options = runfile.NewOptions(flags, t.getenv)
	flags.BoolVar(&cmd.detach, "detach", false, "Print the gang's ID and exit as soon as it is accepted.")
	flags.BoolVar(&cmd.printFile, "print", false, "Print the equivalent gang file instead of running it.")
	flags.StringVar(&cmd.output, "o", "", "After a success, download the output to `DIRECTORY`, which must be new or empty. The\nfinal checkpoint goes to DIRECTORY/"+gang.CheckpointFolder+".")
	cmd.connector.Declare(flags)
}

// Run executes the command, and returns its exit code.
func (cmd *RunCommand) Run(ctx context.Context, t *terminal, argv []string) int {
	cmd.program = t
	cmd.status = t.onStderr()
	if cmd.printFile {
		return cmd.print(argv)
	}
	c, err := cmd.connector.Connect(ctx, t)
	if err != nil {
		return t.cannotConnect(ctx, err)
	}
	return cmd.run(ctx, c, argv)
}

// onStderr returns a terminal that leaves standard output to a program.
func (t *terminal) onStderr() *terminal {
	other := *t
	other.out = t.err
	other.live = t.live && terminalFile(safetext.Unwrap(t.err)) != nil
	return &other
}

// Check validates the options and arguments.
func (cmd *RunCommand) Check(argv []string) error {
	switch {
	case cmd.detach && cmd.output != "":
		return errors.New("-o cannot be used with -detach; use gangd download afterwards")
	case cmd.detach && cmd.options.Terminal:
		return errors.New("-t cannot be used with -detach")
	}
	return cmd.options.Check(argv)
}

// print writes the gang file, if it is valid.
func (cmd *RunCommand) print(argv []string) int {
	if !cmd.hasProject() {
		cmd.options.Project = ""
	}
	file := cmd.options.File(argv)
	if _, err := readRunFile(file, placeholderProject); err != nil {
		return cmd.refuse(err)
	}
	_, _ = safetext.Unwrap(cmd.program.out).Write(file.Source) // HCL escapes control characters
	return exitOK
}

func (cmd *RunCommand) run(ctx context.Context, c *client.Client, argv []string) int {
	if cmd.output != "" {
		if err := checkDestination(cmd.output, true); err != nil {
			fmt.Fprintf(cmd.status.err, "Error: cannot write to %s: %v\n", cmd.output, err)
			return exitUsage
		}
	}
	// A mistyped option should not wait for the project to be packed.
	if _, err := readRunFile(cmd.options.File(argv), placeholderProject); err != nil {
		return cmd.refuse(err)
	}
	uploads := newUploader(ctx, c)
	archive, err := cmd.packProject(ctx, uploads)
	if err != nil {
		return cmd.status.fail(ctx, err)
	}
	if len(archive.Parts) == 0 {
		cmd.options.Project = ""
	}
	request, err := readRunFile(cmd.options.File(argv), archive.IDs())
	if err != nil {
		return cmd.refuse(err)
	}
	if err := uploads.sendProjects(ctx, cmd.status.err, archive); err != nil {
		return cmd.status.fail(ctx, err)
	}

	if ctx.Err() != nil {
		return exitInterrupted
	}
	// A closed pipe, as after "| head", must not kill the command before it has cancelled its gang, or said that it continues.
	signal.Ignore(syscall.SIGPIPE)
	accepted, err := cmd.submit(ctx, c, request)
	if refusal := asRefusal(err); errors.As(refusal, new(*gang.RefusedError)) {
		return cmd.refuse(refusal)
	}
	if err != nil {
		return cmd.status.fail(ctx, err)
	}
	return cmd.cancelOnInterrupt(ctx, c, accepted.Gangs[0], func() int {
		switch {
		case ctx.Err() != nil:
			return exitInterrupted
		case cmd.detach:
			return cmd.program.printIDs(accepted, false)
		case cmd.options.Terminal:
			return cmd.attach(ctx, c, accepted.Gangs[0], argv)
		}
		return cmd.follow(ctx, c, accepted.Gangs)
	})
}

// placeholderProject lets a gang file be validated without reading its project.
var placeholderProject = []string{"sha256:" + strings.Repeat("0", 64)}

// readRunFile returns the request for a generated gang file, whose project has these upload IDs.
func readRunFile(file runfile.File, project []string) ([]byte, error) {
	name := fileName(runFileName)
	request, err := config.ExpandVariables(name, file.Source, config.VariableInputs{Assignments: file.Assignments})
	if err != nil {
		return nil, err
	}
	request, err = config.ResolveProjects(name, request, func(string, []string) ([]string, error) { return project, nil })
	if err != nil {
		return nil, err
	}
	_, err = parseGangs(runFileName, request)
	return request, err
}

// submit continues after an interrupt until it knows whether there is a gang to cancel.
func (cmd *RunCommand) submit(ctx context.Context, c *client.Client, request []byte) (client.Gangs, error) {
	submitting, abort := outlastInterrupt(ctx)
	defer abort()
	var withdrawn bool
	importing := func() { // the agent has just answered that no gang exists yet
		if ctx.Err() != nil {
			withdrawn = true
			abort()
		}
	}
	accepted, err := awaitImports(cmd.status, c, importing, func(c *client.Client) (client.Gangs, error) { return c.SubmitFile(submitting, request) })
	if err != nil && ctx.Err() != nil && !withdrawn && isOutage(err) {
		cmd.warn("the agent has not answered, and may have accepted the gang. To check: gangd status")
	}
	cmd.status.warnOfImages(accepted)
	return accepted, err
}
