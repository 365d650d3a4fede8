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

// command is one subcommand, as hashicorp/cli wants it.
type command struct {
	name, arguments string
	synopsis        string
	// text is the help below the usage line.
	text string
	// flags declares the options of one run, and action carries it out with
	// the arguments that are left.
	flags  *flag.FlagSet
	action func(ctx context.Context, args []string) int
	// check, if set, validates the options and arguments before action. Its error is a usage error.
	check func(args []string) error
	// showsOnly means that the command neither changes nor downloads gangs, so that completion may offer those of others.
	showsOnly bool
	// verbatim means that nothing after "--" is an option.
	verbatim bool
	// normalize is set if the arguments are another program's command line, whose first word then ends the
	// options. It maps other spellings of an option to the declared one.
	normalize func(option string) string

	ctx      context.Context
	terminal *terminal
}

func newFlags(name string) *flag.FlagSet {
	f := flag.NewFlagSet(name, flag.ContinueOnError)
	f.SetOutput(io.Discard)
	return f
}

// Synopsis is the line in the list of commands.
func (c *command) Synopsis() string { return c.synopsis }

// Help is what -help prints.
func (c *command) Help() string {
	var b strings.Builder
	b.WriteString(c.usageLine() + "\n\n")
	for _, line := range strings.Split(c.text, "\n") {
		b.WriteString(strings.TrimRight("  "+line, " ") + "\n")
	}
	heading := "\nOptions:\n"
	c.flags.VisitAll(func(f *flag.Flag) {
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
func (c *command) Run(args []string) int {
	rest, err := c.parse(args)
	if err == nil && c.check != nil {
		err = c.check(rest)
	}
	if err != nil {
		c.terminal.misuse("%s", err.Error())
		return c.usage()
	}
	code := c.action(c.ctx, rest)
	if code == exitUsageShown {
		return c.usage()
	}
	return code
}

// parse sets the options, and returns the arguments.
func (c *command) parse(args []string) ([]string, error) {
	if c.normalize != nil {
		err := c.flags.Parse(c.normalizeOptions(args))
		return c.flags.Args(), err
	}
	var tail []string
	if i := slices.Index(args, "--"); c.verbatim && i >= 0 {
		args, tail = args[:i], args[i+1:]
	}
	rest, err := parseFlags(c.flags, args)
	return append(rest, tail...), err
}

// normalizeOptions applies normalize to the leading options, but not to their values.
func (c *command) normalizeOptions(args []string) []string {
	args = slices.Clone(args)
	for i := 0; i < len(args) && strings.HasPrefix(args[i], "-") && strings.Trim(args[i], "-") != ""; i++ {
		args[i] = c.normalize(args[i])
		if f := c.flags.Lookup(strings.TrimPrefix(args[i], "-")); f != nil && !isSwitch(f) {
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

// exactArgs returns a check that fails with message unless there are n arguments.
func exactArgs(n int, message string) func([]string) error {
	return func(args []string) error {
		if len(args) != n {
			return errors.New(message)
		}
		return nil
	}
}

// exitUsageShown asks Run to print the usage line.
const exitUsageShown = -1

// usage follows an error, which a whole help would push off the screen.
func (c *command) usage() int {
	fmt.Fprintf(c.terminal.err, "\n%s\nRun \"gangd %s -h\" for help.\n", c.usageLine(), c.name)
	return exitUsage
}

func (c *command) usageLine() string {
	return fmt.Sprintf("Usage: gangd %s [options]%s", c.name, c.arguments)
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
