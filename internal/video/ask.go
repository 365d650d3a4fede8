package video

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"

	"github.com/gangd/gangd/internal/gang"
)

// Ask is a request for a video with what came with it.
type Ask struct {
	Tenant string
	// Owner is recorded in the video's gang.
	Owner gang.Owner
	// Key is the client's own, under which it may ask again; empty for none. Again: the client says
	// that it has asked before.
	Key     string
	Again   bool
	Request Request
	// Image is what the video is to begin with, of a type such as "image/png"; empty for none.
	Image     []byte
	ImageType string
	// Images are the files of the model's image inputs, by name.
	Images map[string]Upload
}

// Upload is an image as the client sent it.
type Upload struct {
	Content     []byte
	ContentType string
}

func (u Upload) artifact() gang.Artifact {
	sum := sha256.Sum256(u.Content)
	return gang.Artifact{SHA256: hex.EncodeToString(sum[:]), Bytes: int64(len(u.Content)), ContentType: u.ContentType}
}

// WithImages returns the request with the digests of the uploaded images, which have no keys yet.
func (a *Ask) WithImages() Request {
	r := a.Request
	if len(a.Image) > 0 {
		r.Image = new(Upload{a.Image, a.ImageType}.artifact())
	}
	r.Images = nil
	for name, upload := range a.Images {
		put(&r.Images, name, upload.artifact())
	}
	return r
}

// Receipt is what a client is told beside the video.
type Receipt struct {
	// Replayed: it was accepted before.
	Replayed  bool
	Allowance Allowance
}

// Statement is what a tenant used, the latest day first, and may use.
type Statement struct {
	Days   []Usage
	Limits Limits
}

// Mail is what a tenant's endpoints are, and what they are and were sent.
type Mail struct {
	Endpoints  []Endpoint
	Deliveries []Delivery
}

// SignLink proves that somebody who may see a file of a video gave the link to it away, until it
// expires, in seconds of Unix time.
func SignLink(secret gang.SealKey, id ID, variant string, expires int64) string {
	mac := hmac.New(sha256.New, []byte(secret))
	fmt.Fprintf(mac, "link %s %s %d", id, variant, expires)
	return hex.EncodeToString(mac.Sum(nil)[:20])
}
