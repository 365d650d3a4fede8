package client

import (
	"context"
	"io"
	"net/url"
)

// DownloadUpload is like DownloadArtifact for an upload that a gang uses: one of Overrides.Files, or a part of
// Overrides.Project. It works in any state of the gang, and for as long as the gang is kept.
func (c *Client) DownloadUpload(ctx context.Context, id string, upload Artifact, w io.Writer) error {
	return c.download(ctx, id, withQuery("project/content", url.Values{"key": {upload.Key}}), &upload, w)
}
