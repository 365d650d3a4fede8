package cmdline

import (
	"context"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/sim"
)

// Command is one subcommand of gangd. An implementation is a struct whose fields are the command's options.
// A value is used for a single run.
type Command interface {
	// Describe returns the command's name and help text.
	Describe() Description
	// Flags declares the command's options, and binds them to its fields.
	Flags(t *terminal.Terminal, flags *flag.FlagSet)
	// Run executes the command with the arguments that remain after the options, and returns the exit code.
	Run(ctx context.Context, t *terminal.Terminal, args []string) int
}

// Checker is implemented by commands that validate their options and arguments before they run or connect.
type Checker interface {
	// Check returns a usage error, or nil.
	Check(args []string) error
}

// Description holds a command's name and help text, and says how its command line is parsed.
type Description struct {
	// Name follows "gangd" on the command line, such as "status" or "model push".
	Name string
	// Arguments ends the usage line, such as " ID". Completion is derived from its placeholders.
	Arguments string
	// Synopsis is the command's line in the list of commands.
	Synopsis string
	// Text is the help below the usage line.
	Text string
	// ShowsOnly means that the command neither changes nor downloads gangs, so completion may offer other
	// users' gangs.
	ShowsOnly bool
	// Verbatim means that nothing after "--" is an option.
	Verbatim bool
	// Tail, if it is set, receives the words after "--", which then are neither options nor arguments.
	Tail *[]string
	// Normalize is set if the arguments are another program's command line, whose first word then ends the
	// options. It maps other spellings of an option to the declared one.
	Normalize func(option string) string
}

// Adapter runs a Command under hashicorp/cli. It parses the options, and provides help and completion.
type Adapter struct {
	Description Description
	// Flags holds the command's options.
	Flags *flag.FlagSet

	command  Command
	ctx      context.Context
	terminal *terminal.Terminal
}

// NewAdapter declares the options of cmd, and returns an Adapter that runs it with ctx on t.
func NewAdapter(ctx context.Context, t *terminal.Terminal, cmd Command) *Adapter {
	d := cmd.Describe()
	a := &Adapter{Description: d, Flags: NewFlagSet(d.Name), command: cmd, ctx: ctx, terminal: t}
	cmd.Flags(t, a.Flags)
	return a
}

// NewFlagSet returns a flag set that returns its errors, and prints nothing.
func NewFlagSet(name string) *flag.FlagSet {
	f := flag.NewFlagSet(name, flag.ContinueOnError)
	f.SetOutput(io.Discard)
	return f
}

// Synopsis implements cli.Command.
func (a *Adapter) Synopsis() string { return a.Description.Synopsis }

// Help implements cli.Command. It returns the text that -help prints.
func (a *Adapter) Help() string {
	var b strings.Builder
	b.WriteString(a.UsageLine() + "\n\n")
	for _, line := range strings.Split(a.Description.Text, "\n") {
		b.WriteString(strings.TrimRight("  "+line, " ") + "\n")
	}
	heading := "\nOptions:\n"
	a.Flags.VisitAll(func(f *flag.Flag) {
		b.WriteString(heading)
		heading = ""
		value, usage := flag.UnquoteUsage(f)
		fmt.Fprintf(&b, "\n  %s%s\n", strings.TrimRight("-"+f.Name+" "+value, " "), DefaultText(f))
		fmt.Fprintf(&b, "    %s\n", strings.ReplaceAll(usage, "\n", "\n    "))
	})
	return strings.TrimRight(b.String(), "\n")
}

// DefaultText returns the note about an option's default value, or "" if the default is zero or unlimited.
func DefaultText(f *flag.Flag) string {
	switch f.DefValue {
	case "", "0", "0s", "false", sim.Forever.String():
		return ""
	}
	return " (default " + strings.NewReplacer("h0m0s", "h", "m0s", "m").Replace(f.DefValue) + ")"
}

// Run implements cli.Command. It parses and checks the command line, and runs the command.
func (a *Adapter) Run(args []string) int {
	rest, err := a.parse(args)
	if checker, ok := a.command.(Checker); ok && err == nil {
		err = checker.Check(rest)
	}
	if err != nil {
		UsageError(a.terminal, "%s", err.Error())
		return a.usage()
	}
	code := a.command.Run(a.ctx, a.terminal, rest)
	if code == showUsage {
		return a.usage()
	}
	return code
}

// parse sets the options, and returns the arguments.
func (a *Adapter) parse(args []string) ([]string, error) {
	if a.Description.Normalize != nil {
		err := a.Flags.Parse(a.normalizeOptions(args))
		return a.Flags.Args(), err
	}
	if i := slices.Index(args, "--"); a.Description.Tail != nil && i >= 0 {
		*a.Description.Tail = args[i+1:]
		args = args[:i]
	}
	var tail []string
	if i := slices.Index(args, "--"); a.Description.Verbatim && i >= 0 {
		tail = args[i+1:]
		args = args[:i]
	}
	rest, err := parseFlags(a.Flags, args)
	return append(rest, tail...), err
}

// normalizeOptions applies Description.Normalize to the leading options, but not to their values.
func (a *Adapter) normalizeOptions(args []string) []string {
	args = slices.Clone(args)
	for i := 0; i < len(args) && strings.HasPrefix(args[i], "-") && strings.Trim(args[i], "-") != ""; i++ {
		args[i] = a.Description.Normalize(args[i])
		if f := a.Flags.Lookup(strings.TrimPrefix(args[i], "-")); f != nil && !isSwitch(f) {
			i++
		}
	}
	return args
}

// isSwitch reports whether an option takes no separate value.
func isSwitch(f *flag.Flag) bool {
	value, ok := f.Value.(interface{ IsBoolFlag() bool })
	return ok && value.IsBoolFlag()
}

// usage prints the usage line after an error. The whole help would push the error off the screen.
func (a *Adapter) usage() int {
	if !a.terminal.JSONErrors {
		fmt.Fprintf(a.terminal.Err, "\n%s\nRun \"gangd %s -h\" for help.\n", a.UsageLine(), a.Description.Name)
	}
	return exit.Usage
}

// UsageLine returns the first line of the help.
func (a *Adapter) UsageLine() string {
	return fmt.Sprintf("Usage: gangd %s [options]%s", a.Description.Name, a.Description.Arguments)
}

// parseFlags parses options before, between and after the arguments, and returns the arguments.
func parseFlags(f *flag.FlagSet, args []string) ([]string, error) {
	var rest []string
	for {
		if err := f.Parse(args); err != nil {
			return nil, err
		}
		if f.NArg() == 0 {
			return rest, nil
		}
		rest = append(rest, f.Arg(0))
		args = f.Args()[1:]
	}
}
