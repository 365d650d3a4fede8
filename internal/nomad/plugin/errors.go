package plugin

import (
	"context"
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// ErrTaskNotFound is returned by a driver for an unknown task. Its text is the same as Nomad's, because newer agents
// and operators recognize it by that text.
var ErrTaskNotFound = errors.New("task not found for given id")

// wireError converts err to the gRPC status that Nomad receives. It drops any status that err wraps from the plugin's
// own gRPC calls, because Nomad interprets Unavailable and Canceled as the death of the plugin. Such a code is sent
// only if Nomad itself has canceled the call.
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
