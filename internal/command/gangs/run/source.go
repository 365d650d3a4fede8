package run

import (
	"context"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/project"
)

// findSource starts to look up the project's git revision, and returns a function that waits for it. That returns nil
// if there is none. A failure is only a warning, because the program can run without its revision.
func (cmd *Command) findSource(ctx context.Context) func(project.Archive) *client.Source {
	if !cmd.hasProject() {
		return func(project.Archive) *client.Source { return nil }
	}
	revision := project.FindRevision(ctx, cmd.options.Project)
	return func(archive project.Archive) *client.Source {
		if len(archive.Parts) == 0 {
			return nil
		}
		source, err := revision.Source(archive, nil)
		if err != nil && ctx.Err() == nil {
			cmd.status.Warn("%v", err)
		}
		return (*client.Source)(source)
	}
}
