package fetch

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/command/internal/view"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/internal/store/dirtar"
)

var (
	errNoOutput = errors.New("no output")
	// errIncomplete is returned after a download has written all stored files, if the gang wrote others that were not
	// stored.
	errIncomplete = errors.New("the program wrote files that could not be stored")
)

// downloadOutput writes what a gang wrote in one attempt or, for 0, in all.
// The error wraps errNoOutput if there is nothing, and errIncomplete if a success lacks a regular file.
func downloadOutput(ctx context.Context, t *terminal.Terminal, c *client.Client, g client.Gang, attempt int, to target) error {
	selected := ganginfo.Download{Gang: &g, Attempt: attempt}
	succeeded := selected.Succeeded()
	if selected.SingleFile() != nil {
		return to.writeFile(func(w io.Writer) error { return c.DownloadArtifact(ctx, g, w) })
	}
	listing, err := awaitUploads(ctx, t, c, g.ID, attempt)
	if err != nil {
		return err
	}
	known := view.OutputNotes(g)
	view.WarnAboutOutput(t, g, slices.DeleteFunc(listing.Warnings, func(w string) bool { return slices.Contains(known, display.Clean(w)) }))

	if parts := selected.Parts(listing); parts != nil {
		err = to.writeDirectory(func(dir *os.Root) error { return mergeParts(ctx, c, g.ID, parts, dir) })
	} else if !succeeded || !listing.Incomplete {
		return fmt.Errorf("%s (%s): %w%s", g.ID, g.State, errNoOutput, checkpointHint(g))
	}
	switch {
	case err != nil:
		return err
	case !succeeded:
		describePartial(t, g, listing, to.path)
	case listing.Incomplete:
		return fmt.Errorf("%s is incomplete: %w", to.path, errIncomplete)
	}
	return nil
}

// hasSingleFile reports whether a runner has named one file as the gang's result.
func hasSingleFile(g client.Gang) bool { return ganginfo.Download{Gang: &g}.SingleFile() != nil }

// awaitUploads lists a gang's files once its nodes have uploaded them.
func awaitUploads(ctx context.Context, t *terminal.Terminal, c *client.Client, id string, attempt int) (client.OutputListing, error) {
	listing, err := c.Output(ctx, id, attempt)
	if listing.UploadingUntil != 0 {
		fmt.Fprintf(t.Err, "Waiting for the nodes to upload the output of %s\n", id)
	}
	delays := retry.Exponential(100*time.Millisecond, 5*time.Second)
	for err == nil && listing.UploadingUntil != 0 {
		if err := retry.Sleep(ctx, delays.NextBackOff()); err != nil {
			return listing, err
		}
		listing, err = c.Output(ctx, id, attempt)
	}
	return listing, err
}

func mergeParts(ctx context.Context, c *client.Client, id string, parts []gang.OutputPart, dir *os.Root) error {
	return dirtar.Merge(dir, parts, func(p gang.OutputPart, w io.Writer) error {
		return c.DownloadOutputPart(ctx, id, client.OutputPart(p), w)
	})
}

// describePartial prints which attempts and members a partial download covers. A lost node cannot report whether it had
// any files.
func describePartial(t *terminal.Terminal, g client.Gang, listing client.OutputListing, path string) {
	var attempts, members, absent []int
	for _, p := range listing.Parts {
		attempts = append(attempts, p.Attempt)
		members = append(members, p.Member)
	}
	slices.Sort(members)
	for member := range g.Size() / max(1, g.PerNode) {
		if !slices.Contains(members, member) {
			absent = append(absent, member)
		}
	}
	if absent != nil {
		view.WarnAboutOutput(t, g, []string{memberList(absent) + " wrote no files, or lost them, for example with a node"})
	}
	fmt.Fprintf(t.Err, "Wrote partial output of %s (%s) to %s: %s of %d, %s%s\n",
		g.ID, g.State, path, view.AttemptList(slices.Compact(attempts)), g.Attempt, memberList(slices.Compact(members)), checkpointHint(g))
}

func memberList(members []int) string {
	if len(members) == 1 {
		return "member " + display.Ranges(members)
	}
	return "members " + display.Ranges(members)
}
