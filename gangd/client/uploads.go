package client

import (
	"bytes"
	"context"
	"io"
	"net/http"
)

// Upload is a file that gangs can name in GangRequest.Files and GangRequest.Project.
type Upload struct {
	ID    string `json:"id" jsonschema:"sha256: and the content's digest in hexadecimal; valid in the uploader's submissions for at least 24 hours"`
	Bytes int64  `json:"bytes" jsonschema:"Size in bytes"`
}

// Upload stores a file of up to 64 MiB. It is idempotent, and the client retries it during an outage.
func (c *Client) Upload(ctx context.Context, content []byte) (Upload, error) {
	return c.UploadFrom(ctx, bytes.NewReader(content), int64(len(content)))
}

// UploadFrom is like Upload, but streams the first size bytes of content, such as an open file.
func (c *Client) UploadFrom(ctx context.Context, content io.ReaderAt, size int64) (Upload, error) {
	req := request{method: http.MethodPost, path: "/v1/uploads", contentType: "application/octet-stream"}
	if size > 0 {
		req.stream = io.NewSectionReader(content, 0, size)
	}
	return fetchThroughOutage[Upload](ctx, c, req)
}

// Uploads is a list of uploads.
type Uploads struct {
	Uploads []Upload `json:"uploads" jsonschema:"Uploads, ordered by ID"`
}

// Uploads lists the caller's uploads that stay valid for at least 24 hours, and so need not be sent again.
func (c *Client) Uploads(ctx context.Context) (Uploads, error) {
	return fetchThroughOutage[Uploads](ctx, c, request{method: http.MethodGet, path: "/v1/uploads"})
}
