package client

import (
	"context"
	"net/http"
)

// Upload is a file that gangs can name in GangRequest.Files.
type Upload struct {
	ID    string `json:"id" jsonschema:"sha256: and the content's digest in hexadecimal; valid in the uploader's submissions for at least 24 hours"`
	Bytes int64  `json:"bytes" jsonschema:"Size in bytes"`
}

// Upload stores a file of up to 64 MiB. It is idempotent.
func (c *Client) Upload(ctx context.Context, content []byte) (Upload, error) {
	return fetch[Upload](ctx, c, request{method: http.MethodPost, path: "/v1/uploads", contentType: "application/octet-stream", body: content})
}
