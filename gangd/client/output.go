package client

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"strconv"
)

// Output is the output directory of one member of a gang, as a tar archive.
type Output struct {
	Member     int    `json:"member" jsonschema:"Member index, starting at 0"`
	SHA256     string `json:"sha256" jsonschema:"SHA-256 digest in hexadecimal"`
	Bytes      int64  `json:"bytes" jsonschema:"Size in bytes"`
	Warning    string `json:"warning,omitempty" jsonschema:"What could not be stored"`
	Incomplete bool   `json:"incomplete,omitempty" jsonschema:"Whether that includes a regular file"`
}

// DownloadOutput is like DownloadArtifact for one of g.Outputs.
func (c *Client) DownloadOutput(ctx context.Context, g Gang, o Output, w io.Writer) error {
	return c.download(ctx, g.ID, "artifact?member="+strconv.Itoa(o.Member), &Artifact{SHA256: o.SHA256, Bytes: o.Bytes}, w)
}

// OutputListing is the stored files of a gang, in parts that are merged into one directory.
type OutputListing struct {
	Attempt        int          `json:"attempt" jsonschema:"The newest attempt in the listing; 0 if there are no files"`
	Attempts       []int        `json:"attempts,omitempty" jsonschema:"All attempts with files, listed or not, the newest first"`
	Parts          []OutputPart `json:"parts,omitempty" jsonschema:"Objects to merge, in order"`
	Warnings       []string     `json:"warnings,omitempty" jsonschema:"What could not be stored"`
	Incomplete     bool         `json:"incomplete,omitempty" jsonschema:"Whether regular files are missing"`
	UploadingUntil int64        `json:"uploading_until_ms,omitempty" jsonschema:"Set while nodes are adding parts: their deadline, in Unix milliseconds"`
}

// PartialOutput is the listing of one attempt that did not succeed. Its files may be cut short, so it is not a result.
type PartialOutput OutputListing

// OutputPart is a tar archive or a single file of an OutputListing.
type OutputPart struct {
	Attempt    int    `json:"attempt,omitempty" jsonschema:"The attempt that wrote it"`
	Member     int    `json:"member" jsonschema:"Member index, starting at 0"`
	Key        string `json:"key" jsonschema:"Key for the download"`
	SHA256     string `json:"sha256" jsonschema:"SHA-256 digest in hexadecimal"`
	Bytes      int64  `json:"bytes" jsonschema:"Size in bytes"`
	File       string `json:"file,omitempty" jsonschema:"Relative path of a single file; absent for a tar archive"`
	Executable bool   `json:"executable,omitempty" jsonschema:"Whether the single file is executable"`
	Checkpoint bool   `json:"checkpoint,omitempty" jsonschema:"Whether it comes from the checkpoint directory"`
	Folder     string `json:"folder,omitempty" jsonschema:"The subdirectory to unpack it in"`
	Suffix     string `json:"suffix,omitempty" jsonschema:"What to append to a name under which an earlier part has other content"`
}

// Output lists what a gang wrote in one attempt or, for 0, in all of them.
func (c *Client) Output(ctx context.Context, id string, attempt int) (OutputListing, error) {
	return fetchThroughOutage[OutputListing](ctx, c, listingRequest(id, "output", attempt))
}

// PartialOutput lists the partial output of an attempt or, for 0, of the newest that has any.
func (c *Client) PartialOutput(ctx context.Context, id string, attempt int) (PartialOutput, error) {
	return fetchThroughOutage[PartialOutput](ctx, c, listingRequest(id, "partial-output", attempt))
}

func listingRequest(id, kind string, attempt int) request {
	query := url.Values{}
	if attempt != 0 {
		query.Set("attempt", strconv.Itoa(attempt))
	}
	return request{method: http.MethodGet, path: withQuery(gangPath(id)+"/"+kind, query), maxBytes: maxFileListBytes}
}

// DownloadOutputPart is like DownloadArtifact for a part of a listing.
func (c *Client) DownloadOutputPart(ctx context.Context, id string, p OutputPart, w io.Writer) error {
	return c.download(ctx, id, withQuery("output/content", url.Values{"key": {p.Key}}), &Artifact{SHA256: p.SHA256, Bytes: p.Bytes}, w)
}
