package client

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"strconv"
)

// PartialOutput is what a gang's members wrote in one attempt that did not succeed.
// Its files may be incomplete, so it is not a result.
type PartialOutput struct {
	Attempt        int          `json:"attempt" jsonschema:"The attempt that wrote it; 0 if there is no such output"`
	Attempts       []int        `json:"attempts,omitempty" jsonschema:"All attempts with partial output, the newest first"`
	Parts          []OutputPart `json:"parts,omitempty" jsonschema:"Objects to merge, in order"`
	Warnings       []string     `json:"warnings,omitempty" jsonschema:"What could not be stored"`
	UploadingUntil int64        `json:"uploading_until_ms,omitempty" jsonschema:"Set while nodes are adding parts: their deadline, in Unix milliseconds"`
}

// OutputPart is a tar archive or a single file of a PartialOutput.
type OutputPart struct {
	Member     int    `json:"member" jsonschema:"Member index, starting at 0"`
	Key        string `json:"key" jsonschema:"Key for the download"`
	SHA256     string `json:"sha256" jsonschema:"SHA-256 digest in hexadecimal"`
	Bytes      int64  `json:"bytes" jsonschema:"Size in bytes"`
	File       string `json:"file,omitempty" jsonschema:"Relative path of a single file; absent for a tar archive"`
	Executable bool   `json:"executable,omitempty" jsonschema:"Whether the single file is executable"`
}

// PartialOutput lists the partial output of an attempt or, for 0, of the newest that has any.
func (c *Client) PartialOutput(ctx context.Context, id string, attempt int) (PartialOutput, error) {
	query := url.Values{}
	if attempt != 0 {
		query.Set("attempt", strconv.Itoa(attempt))
	}
	return fetch[PartialOutput](ctx, c, request{method: http.MethodGet, path: withQuery(gangPath(id)+"/partial-output", query), maxBytes: maxFileListBytes})
}

// DownloadOutputPart is like DownloadArtifact for a part of a PartialOutput.
func (c *Client) DownloadOutputPart(ctx context.Context, id string, p OutputPart, w io.Writer) error {
	return c.download(ctx, id, withQuery("partial-output/content", url.Values{"key": {p.Key}}), &Artifact{SHA256: p.SHA256, Bytes: p.Bytes}, w)
}
