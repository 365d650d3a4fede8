package fetch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/lookup"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/command/internal/view"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// Downloader writes the output of gangs, arrays and videos.
type Downloader struct {
	Terminal *terminal.Terminal
	// AcceptPartial makes partial output a success instead of an error.
	AcceptPartial bool
	// Attempt selects the output of a single attempt. 0 selects all.
	Attempt int
}

// ByID writes the output of the gang, array or video that prefix selects to path.
func (d *Downloader) ByID(ctx context.Context, c *client.Client, prefix, path string) error {
	found, err := lookup.Find(ctx, d.Terminal, c, prefix, lookup.ToDownload)
	if err != nil {
		return err
	} else if d.Attempt != 0 && (found.Array != nil || found.Video != nil) {
		return errors.New("-attempt needs the ID of a single gang")
	} else if found.Array != nil {
		defer view.WarnOfSeparateCopies(d.Terminal, found.Array.Gangs...)
		return d.Array(ctx, c, *found.Array, path)
	} else if found.Video != nil {
		err := downloadVideo(ctx, c, *found.Video, d.target(found.Video.ID, path))
		return d.report(found.Video.ID, path, err)
	}
	id, err := found.GangID()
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
	case g.State == client.Succeeded && (d.Attempt == 0 || d.Attempt == g.Attempt):
		defer view.WarnOfSeparateCopies(d.Terminal, g)
		err := d.writeResult(ctx, c, g, path)
		return d.report(id, path, err)
	case !g.State.Terminal() && d.Attempt == 0:
		hint := checkpointHint(g)
		if len(g.PartialAttempts) > 0 {
			hint += "; for the partial output of " + view.AttemptList(g.PartialAttempts) + ", use -attempt N"
		}
		return fmt.Errorf("%s is %s and has no output yet%s", id, g.State, hint)
	}
	writeErr := d.writePartial(ctx, c, g, d.target(id, path))
	if writeErr != nil || d.AcceptPartial || d.Attempt != 0 {
		return d.report(id, path, writeErr)
	}
	return fmt.Errorf("the output is partial, so the exit code is 1. The files are in %s, and need no second download; -partial changes only the exit code", path)
}

func (d *Downloader) target(id, path string) target {
	return target{terminal: d.Terminal, id: id, path: path}
}

func downloadVideo(ctx context.Context, c *client.Client, v client.Video, to target) error {
	if v.Status != client.VideoCompleted {
		return fmt.Errorf("%s has no file; its stage is %s", v.ID, view.VideoOutcome(v))
	}
	return to.writeFile(func(w io.Writer) error { return c.DownloadVideo(ctx, v.ID, client.VariantVideo, w) })
}

// report prints which gang's output is in path, unless err means that nothing was written. It returns err.
func (d *Downloader) report(id, path string, err error) error {
	if err == nil || errors.Is(err, errIncomplete) {
		fmt.Fprintf(d.Terminal.Out, "Wrote the output of %s to %s\n", id, path)
	}
	return err
}

// checkpointHint returns a suffix for an error about missing output, if the gang has a checkpoint to download.
func checkpointHint(g client.Gang) string {
	if !view.HasCheckpoint(g, time.Now()) {
		return ""
	}
	return "; for its checkpoint, use -checkpoint"
}

// awaitEnd waits for a gang that is stopping, as it is right after a cancel, or whose files are being uploaded.
func (d *Downloader) awaitEnd(ctx context.Context, c *client.Client, g client.Gang) (client.Gang, error) {
	if g.State == client.Finishing && (d.Attempt == 0 || d.Attempt == g.Attempt) {
		fmt.Fprintf(d.Terminal.Err, "Waiting for %s, which is %s\n", g.ID, display.Clean(view.ChangeText(g)))
		return c.Wait(ctx, g.ID)
	}
	if g.State != client.Stopping {
		return g, nil
	}
	if view.IsHeld(g) {
		return g, fmt.Errorf("gang %s is %s", g.ID, g.Reason)
	}
	return c.Wait(ctx, g.ID)
}

// writeResult writes the output of a gang that has succeeded.
func (d *Downloader) writeResult(ctx context.Context, c *client.Client, g client.Gang, path string) error {
	view.WarnAboutOutput(d.Terminal, g, view.OutputNotes(g))
	err := downloadOutput(ctx, d.Terminal, c, g, d.Attempt, d.target(g.ID, path))
	if errors.Is(err, errNoOutput) {
		return noOutputError(d.Terminal, g, path)
	}
	return err
}

// writePartial writes the output of attempts that did not succeed.
func (d *Downloader) writePartial(ctx context.Context, c *client.Client, g client.Gang, to target) error {
	if g.OutputWarning != "" {
		view.WarnAboutOutput(d.Terminal, g, []string{g.OutputWarning})
	}
	return downloadOutput(ctx, d.Terminal, c, g, d.Attempt, to)
}

// Array writes the output of each element that has ended to dir/INDEX or dir/INDEX.partial.
func (d *Downloader) Array(ctx context.Context, c *client.Client, a client.Array, dir string) error {
	err := d.target(a.ID, dir).assemble(func(whole target) error { return d.writeElements(ctx, c, a, whole) })
	return d.report(a.ID, dir, err)
}

func (d *Downloader) writeElements(ctx context.Context, c *client.Client, a client.Array, dir target) error {
	if err := os.MkdirAll(dir.local(), 0o755); err != nil {
		return err
	}
	ended := true
	var withoutOutput []client.Gang
	var incomplete error
	for _, g := range a.Gangs {
		g, err := d.awaitEnd(ctx, c, g)
		selected := ganginfo.Download{Gang: &g}
		switch {
		case err != nil:
		case g.State == client.Succeeded:
			view.WarnAboutOutput(d.Terminal, g, view.OutputNotes(g))
			err = downloadOutput(ctx, d.Terminal, c, g, 0, dir.part(selected.ElementName()))
		case g.State.Terminal() && g.Attempt > 0:
			err = d.writePartial(ctx, c, g, dir.part(selected.ElementName()))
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
	if a.State != client.Succeeded && !(d.AcceptPartial && ended) {
		return fmt.Errorf("%s is incomplete: %s has %s", dir.path, a.ID, view.CountsText(a))
	}
	return cmp.Or(incomplete, d.elementsWithoutOutput(a, withoutOutput, dir.path))
}

// elementsWithoutOutput returns an error if any elements of an array have succeeded without output.
func (d *Downloader) elementsWithoutOutput(a client.Array, elements []client.Gang, dir string) error {
	if len(elements) == 0 {
		return nil
	}
	var indexes []int
	hint := ""
	for _, g := range elements {
		indexes = append(indexes, g.Array.Index)
		if g.HasFinalCheckpoint(d.Terminal.Now()) {
			hint = fmt.Sprintf(". For the final checkpoints: gangd download -checkpoint %s PATH", a.ID)
		}
	}
	return fmt.Errorf("%s is incomplete: index %s of %s succeeded without output%s", dir, display.Ranges(indexes), a.ID, hint)
}
