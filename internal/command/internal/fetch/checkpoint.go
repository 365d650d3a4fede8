package fetch

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"strconv"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/checkpointdir"
	"github.com/gangd/gangd/internal/command/internal/destination"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/lookup"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/retry"
)

// maxCheckpointTries is how many checkpoints of a running gang one download tries.
const maxCheckpointTries = 3

// CheckpointByID writes the checkpoint of the gang or array that prefix selects to path.
func (d *Downloader) CheckpointByID(ctx context.Context, c *client.Client, prefix, path string) error {
	found, err := lookup.Find(ctx, d.Terminal, c, prefix, lookup.ToDownload)
	if err != nil {
		return err
	}
	if found.Array != nil {
		return d.target(found.Array.ID, path).assemble(func(whole target) error {
			return d.writeArrayCheckpoints(ctx, c, *found.Array, whole)
		})
	}
	id, err := found.GangID()
	if err != nil {
		return err
	}
	return d.writeCheckpoint(ctx, c, client.Gang{ID: id}, d.target(id, path))
}

// writeCheckpoint downloads a gang's checkpoint, and prints which one it was.
func (d *Downloader) writeCheckpoint(ctx context.Context, c *client.Client, g client.Gang, to target) error {
	saved, err := downloadCheckpoint(ctx, d.Terminal, c, g, to)
	if err != nil {
		return err
	}
	which := fmt.Sprint("checkpoint ", saved.Step)
	if saved.Final {
		which = "the final checkpoint"
	} else if saved.Evidence != "" {
		which += " (" + display.Clean(saved.Evidence) + ")"
	}
	fmt.Fprintf(d.Terminal.Out, "Wrote %s of %s, saved %s, to %s\n", which, cmp.Or(saved.FromGang, g.ID), d.Terminal.PastTime(saved.At), to.path)
	return nil
}

// writeArrayCheckpoints writes the checkpoint of each element that has one to dir/INDEX.
func (d *Downloader) writeArrayCheckpoints(ctx context.Context, c *client.Client, a client.Array, dir target) error {
	if err := os.MkdirAll(dir.local(), 0o755); err != nil {
		return err
	}
	var lacking []int
	for _, g := range a.Gangs {
		to := dir.part(strconv.Itoa(g.Array.Index))
		_ = os.Rename(to.path+destination.PartialSuffix, to.staged+destination.PartialSuffix) // continues an interrupted download
		err := d.writeCheckpoint(ctx, c, g, to)
		if client.ErrorCode(err) == client.CodeNoArtifact {
			lacking = append(lacking, g.Array.Index)
		} else if err != nil {
			return err
		}
	}
	if len(lacking) > 0 {
		return fmt.Errorf("%s is incomplete: index %s of %s has no checkpoint to download", dir.path, display.Ranges(lacking), a.ID)
	}
	return nil
}

// downloadCheckpoint writes a gang's newest checkpoint, which after a success is the
// final one. It returns the checkpoint that it wrote. Its warnings go to standard error.
func downloadCheckpoint(ctx context.Context, t *terminal.Terminal, c *client.Client, g client.Gang, to target) (client.SavedCheckpoint, error) {
	if !g.State.Terminal() || g.UploadingCheckpoint != nil {
		if err := AwaitLastSave(ctx, t, c, g.ID); err != nil {
			return client.SavedCheckpoint{}, err
		}
	}
	list, err := c.CheckpointFiles(ctx, g.ID)
	if err != nil {
		return client.SavedCheckpoint{}, err
	}
	staging, err := checkpointdir.Open(to.local())
	if err != nil {
		return client.SavedCheckpoint{}, err
	}
	defer staging.Close()
	var omitted []client.CheckpointFile
	list, err = fetchNewest(ctx, t, c, g.ID, list, staging)
	if err == nil {
		omitted, err = staging.Publish(ctx, list.Files, to.place)
	}
	if err != nil {
		partial := staging.Path()
		if to.staged != "" { // it is published with the other parts
			partial = to.path + destination.PartialSuffix
		}
		fmt.Fprintf(t.Err, "%s was not written. To continue: gangd download -checkpoint %s %s. To give up, delete %s.\n", to.path, g.ID, to.path, partial)
		return client.SavedCheckpoint{}, err
	}
	for _, link := range omitted {
		fmt.Fprintf(t.Err, "Warning: omitted the link %q, because its target %q is outside the checkpoint\n", link.Path, link.Target)
	}
	if list.PerRank {
		fmt.Fprintln(t.Err, "Several ranks saved the same path, so the files of each rank are in rank-N.")
	}
	return list.Checkpoint, nil
}

// fetchNewest fetches the listed checkpoint, or a newer one if the gang deletes it meanwhile. It returns the list that
// it fetched completely.
func fetchNewest(ctx context.Context, t *terminal.Terminal, c *client.Client, id string, list client.CheckpointFiles, staging *checkpointdir.Staging) (client.CheckpointFiles, error) {
	for try := 1; ; try++ {
		fetched := make(chan error)
		go func() {
			fetched <- staging.Fetch(ctx, list.Files, func(ctx context.Context, f client.CheckpointFile, local io.ReadWriter) error {
				return c.DownloadCheckpointFile(ctx, id, f, local)
			})
		}()
		err := showProgress(t, staging, fetched)
		if client.ErrorCode(err) != client.CodeNoArtifact {
			return list, err
		}
		newest, listErr := c.CheckpointFiles(ctx, id)
		switch {
		case listErr != nil || newest.Checkpoint == list.Checkpoint:
			return list, cmp.Or(listErr, err)
		case try == maxCheckpointTries:
			return list, fmt.Errorf("%s replaces its checkpoints faster than they download; pause it with gangd pause, repeat this command, and then release it", id)
		}
		fmt.Fprintf(t.Err, "Checkpoint %d was deleted during the download; continuing with checkpoint %d\n", list.Checkpoint.Step, newest.Checkpoint.Step)
		list = newest
	}
}

// showProgress draws the progress on a terminal until the result arrives.
func showProgress(t *terminal.Terminal, staging *checkpointdir.Staging, result <-chan error) error {
	if !t.Live {
		return <-result
	}
	defer t.EraseLine()
	for redraw := time.Tick(t.RedrawInterval); ; {
		select {
		case err := <-result:
			return err
		case <-redraw:
			done, total := staging.Progress()
			t.EraseLine()
			fmt.Fprintf(t.Out, "Downloaded %s of %s", display.Bytes(done), display.Bytes(total))
		}
	}
}

// lastSavePoll is how often a command checks whether a gang's last save has been uploaded.
const lastSavePoll = 500 * time.Millisecond

// AwaitLastSave waits until the blob store has the save that a gang made when it stopped. If the gang is running again,
// any stored checkpoint is enough.
func AwaitLastSave(ctx context.Context, t *terminal.Terminal, c *client.Client, id string) error {
	for announced := false; ; announced = true {
		g, err := c.Gang(ctx, id)
		if err != nil {
			return err
		}
		if g.UploadingCheckpoint == nil || g.State == client.Running && len(g.Checkpoints) > 0 {
			return nil
		}
		if !announced {
			fmt.Fprintf(t.Err, "Waiting for the nodes of %s to upload its last save\n", id)
		}
		if err := retry.Sleep(ctx, lastSavePoll); err != nil {
			return err
		}
	}
}
