package run

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/gangfile"
	"github.com/gangd/gangd/internal/command/internal/program"
	"github.com/gangd/gangd/internal/command/internal/project"
	"github.com/gangd/gangd/internal/command/internal/upload"
	"github.com/gangd/gangd/internal/gang"
)

// planTimeout limits the wait for a plan. An agent refuses a gang before it starts to simulate, so a slow answer is
// rarely a refusal.
const planTimeout = 250 * time.Millisecond

// checkFeasible returns a *gang.RefusedError for a gang that cannot work, before its project is uploaded.
func checkFeasible(ctx context.Context, c *client.Client, uploads *upload.Uploader, request client.GangRequest, argv []string, archive project.Archive) error {
	if err := program.Check(specOf(request, argv), archive.Contents(), program.Options); err != nil {
		return err
	}
	if !slices.ContainsFunc(archive.Parts, func(part project.Part) bool { return !uploads.Has(part.ID) }) {
		return nil // the submission follows at once
	}
	ctx, cancel := context.WithTimeout(ctx, planTimeout)
	defer cancel()
	_, err := c.Plan(ctx, request)
	if refusal := gangfile.AsRefusal(err); errors.As(refusal, new(*gang.RefusedError)) {
		return refusal
	}
	return nil // the submission reports any other error
}

// specOf returns the parts of a gang that determine whether argv can start. With -t, the request has another command.
func specOf(request client.GangRequest, argv []string) gang.Spec {
	o := &gang.Overrides{Command: argv[0], Args: argv[1:], Setup: request.Setup, WorkDir: request.WorkDir, Image: request.Image}
	for _, volume := range request.Volumes {
		o.Volumes = append(o.Volumes, gang.Volume{Destination: volume.Destination})
	}
	return gang.Spec{Template: request.Template, Overrides: o}
}
