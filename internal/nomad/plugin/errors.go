package plugin

import (
	"context"
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// ErrTaskNotFound is a driver's answer for a task that it does not know. Its
// text is Nomad's own, by which newer agents and operators recognise it.
var ErrTaskNotFound = errors.New("task not found for given id")

// wireError is err as Nomad gets it. A status that err may wrap, from a call
// of the plugin's own, is not passed on: Nomad takes Unavailable and Canceled
// for the death of the plugin. They are sent only where Nomad itself gave up.
func wireError(ctx context.Context, err error) error {
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return status.FromContextError(ctx.Err()).Err()
	case errors.Is(err, ErrTaskNotFound):
		return status.Error(codes.NotFound, ErrTaskNotFound.Error())
	}
	return status.Error(codes.Unknown, err.Error())
}
