package client

import (
	"context"
	"io"
	"strconv"
)

// Output is the output directory of one member of a gang, as a tar archive.
type Output struct {
	Member  int    `json:"member" jsonschema:"Member index, starting at 0"`
	SHA256  string `json:"sha256" jsonschema:"SHA-256 digest in hexadecimal"`
	Bytes   int64  `json:"bytes" jsonschema:"Size in bytes"`
	Warning string `json:"warning,omitempty" jsonschema:"What could not be stored"`
}

// DownloadOutput is like DownloadArtifact for one of g.Outputs.
func (c *Client) DownloadOutput(ctx context.Context, g Gang, o Output, w io.Writer) error {
	return c.download(ctx, g.ID, "artifact?member="+strconv.Itoa(o.Member), &Artifact{SHA256: o.SHA256, Bytes: o.Bytes}, w)
}
