package agent

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/video"
)

// Serving implements videoapi.Service.
func (v videoService) Serving() video.Serving { return v.settings.config().Videos.Serving }

// Presign implements videoapi.Service.
func (v videoService) Presign(ctx context.Context, a gang.Artifact, filename string, until time.Time) (string, time.Time, error) {
	return v.blobs.Presign(ctx, a, filename, until)
}

// checkServing validates the video serving settings. It takes the configuration that would be in effect rather than
// the files, because a reload changes neither auth nor blob.url.
func checkServing(cfg *config.Agent) error {
	serving := cfg.Videos.Serving
	if cfg.Auth.OperatorTokenFile == "" && slices.Contains(serving.Origins, video.AnyOrigin) {
		return errors.New(`videos.cors.origins has "*" while authentication is disabled, which would let every web page use the API: list the origins, or enable authentication and restart`)
	}
	if serving.PresignFor > 0 && !blob.CanPresign(cfg.Blob.URL) {
		return errors.New("videos.presigned_urls requires an s3:// blob.url with credentials: remove the setting, or change the blob store and restart")
	}
	return nil
}
