package command

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/checkpointdir"
	"github.com/gangd/gangd/internal/gang"
)

// maxCheckpointTries is how many checkpoints of a running gang one download tries.
const maxCheckpointTries = 3

// downloadCheckpoint atomically creates path with a gang's newest checkpoint.
func (t *terminal) downloadCheckpoint(ctx context.Context, c *client.Client, arg, path string) error {
	id, err := resolveFor(ctx, c, arg, toRead)
	if err != nil {
		return err
	}
	list, err := c.CheckpointFiles(ctx, id)
	if err != nil {
		return err
	}
	staging, err := checkpointdir.Open(path)
	if err != nil {
		return err
	}
	defer staging.Close()
	var omitted []client.CheckpointFile
	if list, err = t.fetchNewest(ctx, c, id, list, staging); err == nil {
		omitted, err = staging.Publish(ctx, list.Files)
	}
	if err != nil {
		fmt.Fprintf(t.err, "%s was not written. Repeat the command to continue, or delete %s.\n", path, staging.Path())
		return err
	}
	for _, link := range omitted {
		fmt.Fprintf(t.err, "Warning: omitted the link %q, because its target %q is outside the checkpoint\n", link.Path, link.Target)
	}
	if risk := gang.Evidence(list.Checkpoint.Evidence).Risk(); risk != "" {
		fmt.Fprintln(t.err, "Warning: this checkpoint", risk)
	}
	fmt.Fprintf(t.out, "Wrote checkpoint %d of %s, saved %s, to %s\n", list.Checkpoint.Step, id, t.moment(list.Checkpoint.At), path)
	if list.PerRank {
		fmt.Fprintln(t.out, "Several ranks saved the same path, so the files of each rank are in rank-N.")
	}
	return nil
}

// fetchNewest fetches the listed checkpoint or, if the gang deletes that, a newer one. It returns the one that is complete.
func (t *terminal) fetchNewest(ctx context.Context, c *client.Client, id string, list client.CheckpointFiles, staging *checkpointdir.Staging) (client.CheckpointFiles, error) {
	for try := 1; ; try++ {
		fetched := make(chan error)
		go func() {
			fetched <- staging.Fetch(ctx, list.Files, func(ctx context.Context, f client.CheckpointFile, local io.ReadWriter) error {
				return c.DownloadCheckpointFile(ctx, id, f, local)
			})
		}()
		err := t.showDownload(staging, fetched)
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
		fmt.Fprintf(t.err, "Checkpoint %d was deleted during the download; continuing with checkpoint %d\n", list.Checkpoint.Step, newest.Checkpoint.Step)
		list = newest
	}
}

// showDownload draws the progress on a terminal until the result arrives.
func (t *terminal) showDownload(staging *checkpointdir.Staging, result <-chan error) error {
	if !t.live {
		return <-result
	}
	defer t.eraseLine()
	for redraw := time.Tick(t.redraw); ; {
		select {
		case err := <-result:
			return err
		case <-redraw:
			done, total := staging.Progress()
			t.eraseLine()
			fmt.Fprintf(t.out, "Downloaded %s of %s", bytesText(done), bytesText(total))
		}
	}
}
