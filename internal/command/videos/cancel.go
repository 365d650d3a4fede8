package videos

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/terminal"
)

// cancelUnfinished implements -cancel. It covers all videos of the output, whatever their prompts and options were.
func cancelUnfinished(ctx context.Context, t *terminal.Terminal, c *client.Client, out output, asJSON bool) int {
	if !out.hasJournal() {
		return cmdline.Fail(ctx, t, fmt.Errorf("no videos were submitted for %s: give the -o of the command that submitted them", out.path))
	}
	j, err := openJournal(out)
	if err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	defer j.close()
	var unsaved []string
	for _, e := range j.earlier {
		if e.ID != "" && e.File == "" {
			unsaved = append(unsaved, e.ID)
		}
	}
	cancelled, err := cancelVideos(ctx, c, unsaved)
	if err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	if asJSON {
		return t.PrintJSON(map[string][]string{"cancelled": cancelled})
	}
	fmt.Fprintln(t.Out, "Cancelled", display.Count(len(cancelled), "video"))
	return exit.OK
}

// cancelVideos returns the sorted IDs of the videos that it has cancelled. It skips those that have ended otherwise.
func cancelVideos(ctx context.Context, c *client.Client, ids []string) ([]string, error) {
	var mu sync.Mutex
	cancelled := []string{}
	err := forEach(ctx, channelOf(ids), maxRound, func(ctx context.Context, id string) error {
		_, err := c.CancelVideo(ctx, id)
		if code := client.ErrorCode(err); code == client.CodeEnded || code == client.CodeNotFound {
			return nil
		}
		if err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		cancelled = append(cancelled, id)
		return nil
	})
	slices.Sort(cancelled)
	return cancelled, err
}
