package command

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"mime"
	"os"
	"path/filepath"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
)

// submission is the command line of one submit.
type submission struct {
	detach, asJSON bool
	logs           bool
	output         string
	final          int // position of the gang whose artifact is downloaded
}

const logsUsage = "Stream the ranks' output to standard error."

func (s *submission) check() error {
	switch {
	case s.detach && s.output != "":
		return errors.New("-o cannot be used with -detach")
	case s.detach && s.logs:
		return errors.New("-logs cannot be used with -detach")
	}
	return nil
}

// SubmitCommand implements "gangd submit".
type SubmitCommand struct {
	submission
	inputs fileInputs
	labels labelFlag
}

// Describe returns the command's name and help text.
func (*SubmitCommand) Describe() Description {
	return Description{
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
func (cmd *SubmitCommand) Flags(t *terminal, flags *flag.FlagSet) {
	cmd.inputs.declare(t, flags)
	cmd.labels = labelFlag{}
	flags.Var(cmd.labels, "label", "Add a label to every gang, as `KEY=VALUE`. May be repeated.")
	flags.BoolVar(&cmd.detach, "detach", false, "Print the gang IDs and exit as soon as the gangs are accepted.")
	flags.BoolVar(&cmd.logs, "logs", false, logsUsage)
	flags.BoolVar(&cmd.asJSON, "json", false, "Print the final status as JSON. With -detach, print the initial status.")
	flags.StringVar(&cmd.output, "o", "", "Download the output to `PATH` when the gang succeeds. A directory must be new or empty.")
}

// Check validates the options and arguments.
func (cmd *SubmitCommand) Check(args []string) error {
	if len(args) != 1 {
		return errors.New("submit takes one FILE, or - for standard input")
	}
	return cmd.check()
}

// Run executes the command, and returns its exit code.
func (cmd *SubmitCommand) Run(ctx context.Context, t *terminal, c *client.Client, args []string) int {
	return t.submit(ctx, c, args[0], cmd)
}

func (t *terminal) submit(ctx context.Context, c *client.Client, path string, cmd *SubmitCommand) int {
	s := cmd.submission
	uploads := newUploader(ctx, c)
	f, code := t.loadGangFile(ctx, path, &cmd.inputs, uploads.has)
	if code != exitOK {
		return code
	}
	if err := f.addLabels(path, cmd.labels); err != nil {
		fmt.Fprintln(t.err, err)
		return exitUsage
	}
	if s.final = finalGang(f.specs); s.output != "" && s.final < 0 {
		fmt.Fprintf(t.err, "Error: -o requires a single gang, or a pipeline that ends in one, but %s defines %d\n", path, gang.CountGangs(f.specs))
		return exitUsage
	}
	if s.output != "" { // found out now, and not once the gang has run
		if err := checkDestination(s.output, f.job != nil); err != nil {
			fmt.Fprintf(t.err, "Error: cannot write to %s: %v\n", s.output, err)
			return exitUsage
		}
	}
	if err := uploads.sendFiles(ctx, f.uploads.files); err != nil {
		return t.fail(ctx, err)
	}
	if err := uploads.sendProjects(ctx, t.err, f.uploads.projects...); err != nil {
		return t.fail(ctx, err)
	}
	accepted, err := t.awaitImages(c, func(c *client.Client) (client.Gangs, error) { return c.SubmitFile(ctx, f.request) })
	if err != nil {
		return t.refuse(ctx, err, path, f)
	}
	if s.detach {
		return t.printIDs(accepted, s.asJSON)
	}
	return t.await(ctx, c, accepted, s)
}

// refuse prints why an agent did not take a file: what it refuses one of the
// gangs for is shown where that stands in the file.
func (t *terminal) refuse(ctx context.Context, err error, path string, f gangFile) int {
	err = asRefusal(err)
	if f.job != nil && t.refuseJobspec(path, *f.job, err) {
		return exitRefused
	}
	if located := config.Locate(fileName(path), f.source, err); located != err {
		fmt.Fprintln(t.err, cleanLines(located.Error()))
		return exitRefused
	}
	return t.fail(ctx, err)
}

// asRefusal converts an agent's rejection to the error that config.Locate accepts.
func asRefusal(err error) error {
	e, ok := errors.AsType[*client.Error](err)
	if !ok || e.Code != client.CodeRefused || e.Gang == "" {
		return err
	}
	refused := &gang.RefusedError{Gang: e.Gang, Code: gang.RefusalCode(e.Refusal)}
	if e.Param != nil {
		refused.Field = *e.Param
	}
	refused.Reason = strings.TrimPrefix(e.Message, refused.Error()) // the message repeats gang and field
	return refused
}

func (t *terminal) printIDs(accepted client.Gangs, asJSON bool) int {
	if asJSON {
		return t.printJSON(accepted)
	}
	for _, g := range firstOfGroups(accepted.Gangs) {
		if g.Code == client.WaitConstraint { // waiting is unlikely to help
			fmt.Fprintf(t.err, "Warning: %s cannot start yet: %s\n", groupID(g), clean(g.Reason))
		}
		fmt.Fprintln(t.out, groupID(g))
	}
	return exitOK
}

// await follows the gangs to their end.
func (t *terminal) await(ctx context.Context, c *client.Client, accepted client.Gangs, s submission) int {
	f := newFollower(t, c, accepted.Gangs, s.asJSON)
	f.downloads = s.output != ""
	if s.logs {
		f.selectLogs(accepted.Gangs)
	}
	ended, err := f.follow(ctx)
	if err != nil {
		f.goesOn()
		return t.fail(ctx, err)
	}
	return f.checkLogs(ctx, t.concludeSubmission(ctx, f, ended, s))
}

// concludeSubmission reports the gangs that have ended, and downloads the result.
func (t *terminal) concludeSubmission(ctx context.Context, f *follower, ended []client.Gang, s submission) int {
	if s.asJSON {
		t.printJSON(client.Gangs{Gangs: ended, Total: len(ended)})
	}
	for _, g := range ended {
		if g.State != client.Succeeded {
			if !s.asJSON {
				t.showTraceback(ctx, f.c, g, f.formatFailure)
			}
			return exitRefused
		}
	}
	if s.output == "" {
		return exitOK
	}
	written, err := t.downloadResult(ctx, f.c, ended[s.final], s.output)
	if err != nil {
		return t.fail(ctx, err)
	}
	if !s.asJSON {
		fmt.Fprintf(t.out, "    saved     %s\n", written)
	}
	return exitOK
}

// otherKind says what an artifact is that was saved under a name for another kind
// of file; it is empty where the name fits, or tells nothing.
func otherKind(path string, a *client.Artifact) string {
	if a == nil || a.ContentType == gang.DirectoryType { // without one, all files are of earlier attempts
		return " (a directory)"
	}
	named, is := filepath.Ext(path), filepath.Ext(a.Key)
	if named == "" || is == "" || strings.EqualFold(named, is) || mime.TypeByExtension(named) == mime.TypeByExtension(is) && mime.TypeByExtension(is) != "" {
		return ""
	}
	return fmt.Sprintf(" (warning: the content is %s, which does not match the extension)", cmp.Or(a.ContentType, "a "+is+" file"))
}

// read takes one byte more than may be, so that the parser sees the limit
// broken.
func (t *terminal) read(path string) ([]byte, error) {
	in := t.in
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", errUnreadable, err)
		}
		defer f.Close()
		in = f
	}
	src, err := io.ReadAll(io.LimitReader(in, config.MaxFileBytes+1))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errUnreadable, err)
	}
	return src, nil
}

// parseGangs reads the file here too, so that its faults are told with its
// name, and without an agent.
func parseGangs(path string, src []byte) ([]gang.Spec, error) {
	if config.IsJSON(src) {
		return config.ParseGangsJSON(fileName(path), src)
	}
	return config.ParseGangs(fileName(path), src)
}

func fileName(path string) string {
	if path == "-" {
		return "<stdin>"
	}
	return path
}
