package command

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/gangd/gangd/gangd/client"
)

// DownloadCommand implements "gangd download".
type DownloadCommand struct {
	checkpoint    bool
	acceptPartial bool
	attempt       int
}

// Describe returns the command's name and help text.
func (*DownloadCommand) Describe() Description {
	return Description{
		Name:      "download",
		Arguments: " ID PATH",
		Synopsis:  "Download the output or checkpoint of a gang",
		Text: "Writes the output of a gang that has ended to PATH. If the output is a directory,\n" +
			"PATH must be new or empty, and receives the files of all members and attempts. Where\n" +
			"these differ under one name, later members get the suffix .member-N, and earlier\n" +
			"attempts .attempt-N. If a file could not be stored, the command exits with 1.\n" +
			"For an array, PATH is a directory with an entry for each index. ID may be the name\n" +
			"or a prefix of your own gang. The command prints the full ID.\n\n" +
			"The output of a failed or cancelled gang is partial. The command waits for the upload,\n" +
			"writes PATH, and exits with 1 unless you pass -partial or -attempt. In an array, such\n" +
			"an element is named INDEX.partial.\n\n" +
			"With -checkpoint, PATH receives the newest checkpoint directory of an active or finished\n" +
			"gang. After a success, that is the directory's final state.\n" +
			"PATH is written only when the checkpoint is complete and verified. Until then the\n" +
			"data is in PATH.gangd-partial or PATH/.gangd-partial, and repeating the command continues.",
	}
}

// Flags declares the command's options.
func (cmd *DownloadCommand) Flags(_ *terminal, flags *flag.FlagSet) {
	flags.BoolVar(&cmd.checkpoint, "checkpoint", false, "Download the newest checkpoint instead of the output.")
	flags.BoolVar(&cmd.acceptPartial, "partial", false, "Exit with 0 also if the output is partial.")
	flags.IntVar(&cmd.attempt, "attempt", 0, "Download only what attempt `N` wrote, also of a gang that is still active.")
}

// Check validates the options and arguments.
func (cmd *DownloadCommand) Check(args []string) error {
	return exactArgs(args, 2, "download takes an ID and a path")
}

// Run executes the command, and returns its exit code.
func (cmd *DownloadCommand) Run(ctx context.Context, t *terminal, c *client.Client, args []string) int {
	if cmd.checkpoint && (cmd.acceptPartial || cmd.attempt != 0) {
		return t.fail(ctx, errors.New("-checkpoint cannot be combined with -partial or -attempt"))
	}
	d := &downloader{t: t, acceptPartial: cmd.acceptPartial, attempt: cmd.attempt}
	fetch := d.byID
	if cmd.checkpoint {
		fetch = d.checkpointByID
	}
	if err := fetch(ctx, c, args[0], args[1]); err != nil {
		return t.fail(ctx, err)
	}
	return exitOK
}

// downloader writes the output of gangs, arrays and videos.
type downloader struct {
	t             *terminal
	acceptPartial bool
	attempt       int
}

func (d *downloader) byID(ctx context.Context, c *client.Client, prefix, path string) error {
	found, err := d.t.lookup(ctx, c, prefix, toDownload)
	if err != nil {
		return err
	} else if d.attempt != 0 && (found.array != nil || found.video != nil) {
		return errors.New("-attempt needs the ID of a single gang")
	} else if found.array != nil {
		return d.array(ctx, c, *found.array, path)
	} else if found.video != nil {
		return d.report(found.video.ID, path, downloadVideo(ctx, c, *found.video, path))
	}
	id, err := found.gang()
	if err != nil {
		return err
	}
	g, err := c.Gang(ctx, id)
	if err == nil {
		g, err = d.awaitEnd(ctx, c, g)
	}
	switch {
	case err != nil:
		return err
	case g.State == client.Succeeded && (d.attempt == 0 || d.attempt == g.Attempt):
		return d.report(id, path, d.result(ctx, c, g, path))
	case !g.State.Terminal() && d.attempt == 0:
		hint := checkpointHint(g)
		if len(g.PartialAttempts) > 0 {
			hint += "; for the partial output of " + attemptList(g.PartialAttempts) + ", use -attempt N"
		}
		return fmt.Errorf("%s is %s and has no output yet%s", id, g.State, hint)
	}
	if err := d.report(id, path, d.partial(ctx, c, g, path)); err != nil || d.acceptPartial || d.attempt != 0 {
		return err
	}
	return fmt.Errorf("the output is partial, so the exit code is 1. The files are in %s, and need no second download; -partial changes only the exit code", path)
}

// report says whose output path holds, unless err means that nothing was written. It returns err.
func (d *downloader) report(id, path string, err error) error {
	if err == nil || errors.Is(err, errIncomplete) {
		fmt.Fprintf(d.t.out, "Wrote the output of %s to %s\n", id, path)
	}
	return err
}

// checkpointHint ends an error about missing output, if the gang has a checkpoint to download.
func checkpointHint(g client.Gang) string {
	if !hasCheckpoint(g, time.Now()) {
		return ""
	}
	return "; for its checkpoint, use -checkpoint"
}

// awaitEnd waits for a gang that is stopping, as it is right after a cancel, or whose files are being uploaded.
func (d *downloader) awaitEnd(ctx context.Context, c *client.Client, g client.Gang) (client.Gang, error) {
	if g.State == client.Finishing && (d.attempt == 0 || d.attempt == g.Attempt) {
		fmt.Fprintf(d.t.err, "Waiting for %s, which is %s\n", g.ID, clean(changeText(g)))
		return c.Wait(ctx, g.ID)
	}
	if g.State != client.Stopping {
		return g, nil
	}
	if isHeld(g) {
		return g, fmt.Errorf("gang %s is %s", g.ID, g.Reason)
	}
	return c.Wait(ctx, g.ID)
}

// result writes the output of a gang that has succeeded.
func (d *downloader) result(ctx context.Context, c *client.Client, g client.Gang, path string) error {
	d.t.warnOfOutput(g, outputNotes(g))
	err := d.t.downloadOutput(ctx, c, g, d.attempt, path)
	if errors.Is(err, errNoOutput) {
		return d.t.noOutputError(g, path)
	}
	return err
}

// partial writes the output of attempts that did not succeed.
func (d *downloader) partial(ctx context.Context, c *client.Client, g client.Gang, path string) error {
	if g.OutputWarning != "" {
		d.t.warnOfOutput(g, []string{g.OutputWarning})
	}
	return d.t.downloadOutput(ctx, c, g, d.attempt, path)
}

// array writes the output of each element that has ended to dir/INDEX or dir/INDEX.partial.
func (d *downloader) array(ctx context.Context, c *client.Client, a client.Array, dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	ended := true
	var withoutOutput []client.Gang
	var incomplete error
	for _, g := range a.Gangs {
		path := filepath.Join(dir, strconv.Itoa(g.Array.Index))
		g, err := d.awaitEnd(ctx, c, g)
		switch {
		case err != nil:
		case g.State == client.Succeeded:
			if hasSingleFile(g) {
				path += filepath.Ext(g.Artifact.Key)
			}
			d.t.warnOfOutput(g, outputNotes(g))
			err = d.t.downloadOutput(ctx, c, g, 0, path)
		case g.State.Terminal() && g.Attempt > 0:
			err = d.partial(ctx, c, g, path+".partial")
		}
		switch {
		case errors.Is(err, errIncomplete):
			incomplete = err
		case errors.Is(err, errNoOutput) && g.State == client.Succeeded:
			withoutOutput = append(withoutOutput, g)
		case err != nil && !errors.Is(err, errNoOutput):
			return err
		}
		ended = ended && g.State.Terminal()
	}
	if a.State != client.Succeeded && !(d.acceptPartial && ended) {
		return fmt.Errorf("%s is incomplete: %s has %s", dir, a.ID, countsText(a))
	}
	return d.report(a.ID, dir, cmp.Or(incomplete, d.elementsWithoutOutput(a, withoutOutput, dir)))
}

// elementsWithoutOutput returns an error if any elements of an array have succeeded without output.
func (d *downloader) elementsWithoutOutput(a client.Array, elements []client.Gang, dir string) error {
	if len(elements) == 0 {
		return nil
	}
	var indexes []int
	hint := ""
	for _, g := range elements {
		indexes = append(indexes, g.Array.Index)
		if g.HasFinalCheckpoint(d.t.now()) {
			hint = fmt.Sprintf(". For the final checkpoints: gangd download -checkpoint %s PATH", a.ID)
		}
	}
	return fmt.Errorf("%s is incomplete: index %s of %s succeeded without output%s", dir, ranges(indexes), a.ID, hint)
}
