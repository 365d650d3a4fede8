package client

import (
	"context"
	"fmt"
	"io"
	"net/http"
)

// Artifact is an object in the blob store.
type Artifact struct {
	Key         string `json:"key" jsonschema:"Key in the blob store"`
	SHA256      string `json:"sha256" jsonschema:"SHA-256 digest in hexadecimal"`
	Bytes       int64  `json:"bytes" jsonschema:"Size in bytes"`
	ContentType string `json:"type,omitempty" jsonschema:"Media type"`
}

// DownloadArtifact copies a gang's result to w and verifies its checksum. It resumes the download after an outage,
// within the limit that Config.RetryTimeout sets. On any error, discard what was written.
func (c *Client) DownloadArtifact(ctx context.Context, g Gang, w io.Writer) error {
	return c.download(ctx, g.ID, "artifact", g.Artifact, w)
}

// DownloadThumbnail is like DownloadArtifact for the result's thumbnail.
func (c *Client) DownloadThumbnail(ctx context.Context, g Gang, w io.Writer) error {
	return c.download(ctx, g.ID, "thumbnail", g.Thumbnail, w)
}

func (c *Client) download(ctx context.Context, id, kind string, want *Artifact, w io.Writer) error {
	if want == nil {
		return &Error{StatusCode: http.StatusNotFound, ErrorDetail: ErrorDetail{Code: CodeNoArtifact, Message: fmt.Sprintf("%s has no %s", id, kind)}}
	}
	if err := c.downloadObject(ctx, gangPath(id)+"/"+kind, want.Bytes, want.SHA256, w); err != nil {
		return fmt.Errorf("download %s of %s: %w", kind, id, err)
	}
	return nil
}
