package models

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/lookup"
	"github.com/gangd/gangd/internal/command/internal/view"
	"github.com/gangd/gangd/internal/gang"
)

// pushFromRun implements "gangd model push -from".
func (cmd *PushCommand) pushFromRun(ctx context.Context, c *modelCall) (client.ModelVersion, error) {
	arg, path, _ := strings.Cut(cmd.from, ":")
	if arg == "" {
		return client.ModelVersion{}, usageError("-from takes GANG or GANG:PATH")
	}
	g, err := findRun(ctx, c, arg)
	if err != nil {
		return client.ModelVersion{}, err
	}
	request := client.RunPushRequest{Gang: g.ID, Path: path, Partial: cmd.partial, Include: cmd.include, Repair: cmd.opts.Repair}
	push, err := c.client.PushModelFromRun(ctx, c.name, request, runPushReporter(c, g.ID))
	if err != nil {
		return client.ModelVersion{}, err
	}
	c.report("")
	view.WarnAboutOutput(c.t, g, push.Warnings)
	view.WarnOfSeparateCopies(c.t, g)
	switch {
	case c.asJSON:
	case push.TotalBytes > 0:
		fmt.Fprintf(c.t.Err, "Copied %s from %s\n", display.Bytes(push.TotalBytes), g.ID)
	default:
		fmt.Fprintf(c.t.Err, "The registry has these files of %s\n", g.ID)
	}
	if path == "" && !c.asJSON && view.HasOutput(g) && g.HasFinalCheckpoint(c.t.Now()) {
		fmt.Fprintf(c.t.Err, "That is its output. For its checkpoint, use -from %s:%s\n", g.ID, gang.CheckpointFolder)
	}
	return *push.Version, nil
}

// findRun returns the single gang that a name, prefix or ID selects, as for a download.
func findRun(ctx context.Context, c *modelCall, arg string) (client.Gang, error) {
	found, err := lookup.Find(ctx, c.t, c.client, arg, lookup.ToDownload)
	if err != nil {
		return client.Gang{}, err
	}
	if a := found.Array; a != nil && len(a.Gangs) > 1 {
		return client.Gang{}, fmt.Errorf("%s is an array; use one of its elements, such as %s", a.ID, a.Gangs[0].ID)
	}
	id, err := found.GangID()
	if err != nil {
		return client.Gang{}, err
	}
	g, err := c.client.Gang(ctx, id)
	if err != nil {
		return g, fmt.Errorf("%s: %w", id, err)
	}
	return g, nil
}

// runPushReporter returns a function that shows the progress of a push from a gang.
func runPushReporter(c *modelCall, id string) func(client.RunPush) {
	started := c.t.Now()
	drawnAt := started
	return func(p client.RunPush) {
		now := c.t.Now()
		if p.TotalBytes == 0 {
			started = now // the rate counts only the time of the copy
		}
		switch {
		case p.Waiting != "":
			c.report("Waiting: " + p.Waiting)
			return
		case now.Sub(drawnAt) < progressInterval(c):
			return
		case p.TotalBytes > 0 && p.Bytes > 0:
			c.report(pushBar(client.PushProgress{Total: p.TotalBytes, Done: p.Bytes}, max(now.Sub(started), time.Second)))
		case p.Bytes > 0:
			c.report(fmt.Sprintf("Comparing the files that several members or attempts wrote: %s read", display.Bytes(p.Bytes)))
		default:
			c.report("Listing the files of " + id)
		}
		drawnAt = now
	}
}

// versionSource says where a version came from: a Hugging Face commit, an image's digest, or a run and its commit.
func versionSource(v client.ModelVersion) string {
	run := v.Run
	if run == nil {
		return v.Source
	}
	text := run.Gang
	if run.Path != "" {
		text += ":" + run.Path
	}
	var notes []string
	if run.Commit != "" {
		notes = append(notes, fmt.Sprintf("commit %.7s", run.Commit))
	}
	if run.Modified {
		notes = append(notes, "modified")
	}
	if run.Partial {
		notes = append(notes, "partial")
	}
	if len(notes) > 0 {
		text += " (" + strings.Join(notes, ", ") + ")"
	}
	return display.Clean(text)
}

// showSources lists where a model's versions came from, newest first.
func (c *modelCall) showSources(m client.RegistryModel) {
	rows := [][]string{{"Version", "Source"}}
	for _, v := range slices.Backward(m.Versions) {
		if source := versionSource(v); source != "" {
			rows = append(rows, []string{view.ShortDigest(v.Digest), source})
		}
	}
	if len(rows) > 1 {
		c.t.Section("Sources", display.Table(rows))
	}
}
