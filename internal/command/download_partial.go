package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/internal/store/dirtar"
)

var errNoPartialOutput = errors.New("no partial output")

// downloadPartialOutput writes to path what the newest attempt with any files left, of a gang that has failed or was cancelled.
// The error wraps errNoPartialOutput if there is nothing.
func (t *terminal) downloadPartialOutput(ctx context.Context, c *client.Client, g client.Gang, path string) error {
	d := downloader{t: t}
	return d.partial(ctx, c, g, path)
}

// partial writes the partial output of one attempt to path, once the nodes have uploaded it.
func (d *downloader) partial(ctx context.Context, c *client.Client, g client.Gang, path string) error {
	p, err := c.PartialOutput(ctx, g.ID, d.attempt)
	if p.UploadingUntil != 0 {
		fmt.Fprintf(d.t.err, "Waiting for the nodes to upload the output of %s (limited by their partial_output_timeout)\n", g.ID)
	}
	for delays := retry.Exponential(100*time.Millisecond, 5*time.Second); err == nil && p.UploadingUntil != 0; {
		if err = retry.Sleep(ctx, delays.NextBackOff()); err == nil {
			p, err = c.PartialOutput(ctx, g.ID, d.attempt)
		}
	}
	if err != nil {
		return err
	}
	if g.OutputWarning != "" {
		p.Warnings = append(p.Warnings, g.OutputWarning)
	}
	if others := slices.DeleteFunc(p.Attempts, func(n int) bool { return n == p.Attempt }); len(others) > 0 {
		p.Warnings = append(p.Warnings, attemptList(others)+" left files too, which are not included; use -attempt N")
	}
	if d.t.warnOfOutput(g, append(p.Warnings, d.absences(g, p)...)); len(p.Parts) == 0 {
		return fmt.Errorf("%s (%s): %w%s", g.ID, g.State, errNoPartialOutput, checkpointHint(g))
	}
	var members []int
	err = writeDirectory(g, path, func(dir *os.Root) (err error) {
		var member *dirtar.Member
		for i, part := range p.Parts { // sorted by member
			if member == nil {
				member, members = dirtar.NewMember(dir, part.Member), append(members, part.Member)
			}
			fetch := func(w io.Writer) error { return c.DownloadOutputPart(ctx, g.ID, part, w) }
			if part.File == "" {
				err = member.Unpack(fetch)
			} else {
				err = member.UnpackFile(part.File, part.Bytes, part.Executable, fetch)
			}
			if err == nil && (i+1 == len(p.Parts) || p.Parts[i+1].Member != part.Member) {
				member, err = nil, member.Finish()
			}
			if err != nil {
				return fmt.Errorf("output of member %d: %w", part.Member, err)
			}
		}
		return nil
	})
	if err == nil {
		fmt.Fprintf(d.t.err, "Wrote partial output of %s (%s) to %s: attempt %d of %d, member %s\n",
			g.ID, g.State, path, p.Attempt, g.Attempt, ranges(members))
	}
	return err
}

// absences names the members and attempts without files. A node that is lost cannot report whether it had any.
func (d *downloader) absences(g client.Gang, p client.PartialOutput) (notes []string) {
	const why = " wrote no files, or lost them, for example with a node"
	var absent []int
	for member := range g.Size() / max(1, g.PerNode) {
		if !slices.ContainsFunc(p.Parts, func(part client.OutputPart) bool { return part.Member == member }) {
			absent = append(absent, member)
		}
	}
	if absent != nil && g.Attempt > 0 {
		notes = append(notes, "member "+ranges(absent)+why)
	}
	if d.attempt == 0 && p.Attempt > 0 && p.Attempt < g.Attempt {
		notes = append(notes, fmt.Sprint("attempts after ", p.Attempt, why))
	}
	return notes
}
