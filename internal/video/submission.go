package video

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"

	"github.com/gangd/gangd/internal/gang"
)

// Submission is a client's request for a video, together with the caller's identity and the uploaded files.
type Submission struct {
	Tenant string
	// Owner is recorded in the video's gang.
	Owner gang.Owner
	// Key is the client's idempotency key, or empty. Retry is set if the client marked the request as a retry.
	Key     string
	Retry   bool
	Request Request
	// Image is the video's first frame, or empty. ImageType is its content type, such as "image/png".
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

// WithImages returns the request with the digests of the uploaded images. The images have no blob store keys yet.
func (s *Submission) WithImages() Request {
	r := s.Request
	if len(s.Image) > 0 {
		r.Image = new(Upload{s.Image, s.ImageType}.artifact())
	}
	r.Images = nil
	for name, upload := range s.Images {
		setEntry(&r.Images, name, upload.artifact())
	}
	return r
}

// Receipt holds the response metadata that accompanies a created video.
type Receipt struct {
	// Replayed is set if an earlier request had already created the video.
	Replayed  bool
	Allowance Allowance
}

// UsageReport holds a tenant's daily usage, newest first, and its limits.
type UsageReport struct {
	// Account is the result of AccountID.
	Account string
	Days    []Usage
	Limits  Limits
}

// WebhookList holds a tenant's webhook endpoints, and its pending and finished deliveries.
type WebhookList struct {
	Endpoints  []Endpoint
	Deliveries []Delivery
}

// SignLink returns the signature of a download link for one file of a video. The signature proves that the link was
// issued to a caller with access to the video. expires is in Unix seconds.
func SignLink(secret gang.SealKey, id ID, variant string, expires int64) string {
	mac := hmac.New(sha256.New, []byte(secret))
	fmt.Fprintf(mac, "link %s %s %d", id, variant, expires)
	return hex.EncodeToString(mac.Sum(nil)[:20])
}
