package client

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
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

// ErrChecksum means that a download does not match its SHA-256.
var ErrChecksum = errors.New("checksum mismatch")

// DownloadArtifact copies a gang's result to w and verifies its checksum. On any
// error, discard what was written.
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
	resp, err := c.open(ctx, request{method: http.MethodGet, path: gangPath(id) + "/" + kind})
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	// One extra byte makes an oversized body fail the checksum.
	if err := copyVerified(w, io.LimitReader(resp.Body, want.Bytes+1), want.SHA256); err != nil {
		return fmt.Errorf("download %s of %s: %w", kind, id, err)
	}
	return nil
}

func copyVerified(w io.Writer, r io.Reader, wantSHA256 string) error {
	sum := sha256.New()
	if _, err := io.Copy(io.MultiWriter(w, sum), r); err != nil {
		return err
	}
	if got := hex.EncodeToString(sum.Sum(nil)); got != wantSHA256 {
		return fmt.Errorf("%w: got SHA-256 %s, expected %s", ErrChecksum, got, wantSHA256)
	}
	return nil
}
