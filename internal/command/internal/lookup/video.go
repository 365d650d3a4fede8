package lookup

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/view"
	"github.com/gangd/gangd/internal/video"
)

// ErrNoGang is wrapped by Target.NoSingleGang for a video that has no gang.
var ErrNoGang = errors.New("has no gang")

// IsVideoArgument reports whether an argument refers to a video. No gang can match, because gang names have no
// underscore.
func IsVideoArgument(arg string) bool { return strings.HasPrefix(arg, "video_") }

// isHidden reports whether an object is missing, or the token may not read it.
func isHidden(err error) bool {
	e, ok := errors.AsType[*client.Error](err)
	return ok && (e.StatusCode == http.StatusNotFound || e.StatusCode == http.StatusForbidden)
}

// lookupVideo finds a video and its gang. Either can be absent: a viewer may read only the gang,
// a token with the scope "videos" only the video, and a deleted video leaves its gang behind.
func lookupVideo(ctx context.Context, c *client.Client, arg string) (Target, error) {
	id, err := video.ParseID(arg)
	if err != nil {
		return Target{}, err
	}
	v, videoErr := c.Video(ctx, arg)
	if videoErr != nil && !isHidden(videoErr) {
		return Target{}, videoErr
	}
	found := Target{ID: string(id.GangID())}
	if v.Gang != "" {
		found.ID = v.Gang
	} else if videoErr != nil {
		if _, err := c.Gang(ctx, string(id.SecondGangID())); err == nil { // the video was rendered again
			found.ID = string(id.SecondGangID())
		}
	}
	_, err = c.Gang(ctx, found.ID)
	switch {
	case videoErr == nil && IsNotFound(err):
		found.Video = &v
		found.NoSingleGang = fmt.Errorf("%s %w; its stage is %s", arg, ErrNoGang, view.VideoOutcome(v))
	case videoErr == nil:
		found.Video = &v
		found.NoSingleGang = err
	case IsNotFound(videoErr) && isHidden(err):
		return Target{}, fmt.Errorf("video %s not found", arg)
	case IsNotFound(err):
		return Target{}, fmt.Errorf("%s has no gang, and the video cannot be read: %w", arg, videoErr)
	default:
		found.NoSingleGang = err
	}
	return found, nil
}
