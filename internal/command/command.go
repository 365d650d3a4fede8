package command

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/scheduler/replay"
	"github.com/gangd/gangd/internal/sim"
)

// terminal is what a command has around it.
type terminal struct {
	in       io.Reader
	out, err io.Writer
	// live says that lines may be drawn again, bold that titles may stand out.
	live, bold bool
	// width is in columns; 0 where there is no end.
	width  func() int
	now    func() time.Time
	getenv func(string) string
	// patience bounds how long an agent that asks to be asked again is.
	patience time.Duration
	// redraw is how often a live line is drawn while nothing happens; 0 for
	// never.
	redraw time.Duration
}

// Command is one subcommand of gangd. An implementation is a struct whose fields are the command's options.
// A value is used for a single run.
type Command interface {
	// Describe returns the command's name and help text.
	Describe() Description
	// Flags declares the command's options, and binds them to its fields.
	Flags(t *terminal, flags *flag.FlagSet)
	// Run executes the command with the arguments that remain after the options, and returns the exit code.
	Run(ctx context.Context, t *terminal, args []string) int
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
	terminal *terminal
}

// NewAdapter declares the options of cmd, and returns an Adapter that runs it with ctx on t.
func NewAdapter(ctx context.Context, t *terminal, cmd Command) *Adapter {
	d := cmd.Describe()
	a := &Adapter{Description: d, Flags: newFlags(d.Name), command: cmd, ctx: ctx, terminal: t}
	cmd.Flags(t, a.Flags)
	return a
}

func newFlags(name string) *flag.FlagSet {
	f := flag.NewFlagSet(name, flag.ContinueOnError)
	f.SetOutput(io.Discard)
	return f
}

// Synopsis is the line in the list of commands.
func (a *Adapter) Synopsis() string { return a.Description.Synopsis }

// Help is what -help prints.
func (a *Adapter) Help() string {
	var b strings.Builder
	b.WriteString(a.usageLine() + "\n\n")
	for _, line := range strings.Split(a.Description.Text, "\n") {
		b.WriteString(strings.TrimRight("  "+line, " ") + "\n")
	}
	heading := "\nOptions:\n"
	a.Flags.VisitAll(func(f *flag.Flag) {
		b.WriteString(heading)
		heading = ""
		value, usage := flag.UnquoteUsage(f)
		fmt.Fprintf(&b, "\n  %s%s\n", strings.TrimRight("-"+f.Name+" "+value, " "), defaultText(f))
		fmt.Fprintf(&b, "    %s\n", strings.ReplaceAll(usage, "\n", "\n    "))
	})
	return strings.TrimRight(b.String(), "\n")
}

// defaultText says what an option is where it is not given, unless that is
// nothing.
func defaultText(f *flag.Flag) string {
	switch f.DefValue {
	case "", "0", "0s", "false", sim.Forever.String():
		return ""
	}
	return " (default " + strings.NewReplacer("h0m0s", "h", "m0s", "m").Replace(f.DefValue) + ")"
}

// Run reads the options and carries the command out.
func (a *Adapter) Run(args []string) int {
	rest, err := a.parse(args)
	if checker, ok := a.command.(Checker); ok && err == nil {
		err = checker.Check(rest)
	}
	if err != nil {
		a.terminal.misuse("%s", err.Error())
		return a.usage()
	}
	code := a.command.Run(a.ctx, a.terminal, rest)
	if code == exitUsageShown {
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
	var tail []string
	if i := slices.Index(args, "--"); a.Description.Verbatim && i >= 0 {
		args, tail = args[:i], args[i+1:]
	}
	rest, err := parseFlags(a.Flags, args)
	return append(rest, tail...), err
}

// normalizeOptions applies normalize to the leading options, but not to their values.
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

// exactArgs returns an error with the message unless there are n arguments.
func exactArgs(args []string, n int, message string) error {
	if len(args) != n {
		return errors.New(message)
	}
	return nil
}

// exitUsageShown asks Run to print the usage line.
const exitUsageShown = -1

// usage follows an error, which a whole help would push off the screen.
func (a *Adapter) usage() int {
	fmt.Fprintf(a.terminal.err, "\n%s\nRun \"gangd %s -h\" for help.\n", a.usageLine(), a.Description.Name)
	return exitUsage
}

func (a *Adapter) usageLine() string {
	return fmt.Sprintf("Usage: gangd %s [options]%s", a.Description.Name, a.Description.Arguments)
}

// parseFlags takes options also after arguments.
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

// misuse says what is wrong with the arguments, before the usage line.
func (t *terminal) misuse(format string, args ...any) int {
	fmt.Fprintln(t.err, "Error:", clean(fmt.Sprintf(format, args...)))
	return exitUsageShown
}

// errUnreadable marks input that cannot be read, which is a usage error.
var errUnreadable = errors.New("cannot read input")

// hangingIndent keeps the later lines of a message from passing for messages of their own.
func hangingIndent(message string) string {
	if strings.Count(message, "\n") == strings.Count(message, "\n ") {
		return message
	}
	return strings.ReplaceAll(message, "\n", "\n  ")
}

// fail prints an error and chooses the exit code for it.
func (t *terminal) fail(ctx context.Context, err error) int {
	if ctx.Err() != nil {
		return exitInterrupted
	}
	fmt.Fprintf(t.err, "Error: %s\n", hangingIndent(cleanLines(err.Error())))
	if hint := connectionHint(err); hint != "" {
		fmt.Fprintln(t.err, hint)
	}
	if hint := t.staleDevTokenHint(ctx, err); hint != "" {
		fmt.Fprintln(t.err, hint)
	}
	var unreadable *config.UnreadableError
	if errors.As(err, &unreadable) || errors.Is(err, errUnreadable) || client.ErrorCode(err) == client.CodeUnreadable || errors.Is(err, replay.ErrUnreadable) {
		return exitUsage
	}
	return exitRefused
}
