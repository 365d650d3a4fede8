package video

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/gangd/gangd/internal/gang"
)

// Limits of a request.
const (
	MaxPromptBytes = 32 << 10
	// maxMetadata pairs are kept with a video, for its user alone.
	maxMetadata      = 16
	maxMetadataKey   = 64
	maxMetadataValue = 512
	maxURL           = 2048
)

// Request is what a user asks for. It does not change once it is accepted.
type Request struct {
	// Model is the name that was asked for: a model's, an alias, or empty.
	Model  string `json:"model,omitempty"`
	Prompt string `json:"prompt"`
	// Negative is what is not to be seen.
	Negative string `json:"negative,omitempty"`
	// Seconds is 0, and Size empty, where the model is to choose.
	Seconds int    `json:"seconds,omitempty"`
	Size    string `json:"size,omitempty"`
	Tier    string `json:"tier,omitempty"`
	// Seed is drawn where none is given.
	Seed *int64 `json:"seed,omitempty"`
	// Image is what the video is to begin with, in the blob store.
	Image *gang.Artifact `json:"image,omitempty"`
	// Remixes is the video that this is another version of.
	Remixes ID `json:"remixes,omitempty"`
	// DeadlineSeconds is when it expires that is not done, after it was accepted; 0 leaves that to
	// the model.
	DeadlineSeconds int               `json:"deadline_s,omitempty"`
	Metadata        map[string]string `json:"metadata,omitempty"`
	// Webhook is told of this video, beside the endpoints that its tenant has registered.
	Webhook string `json:"webhook,omitempty"`

	AspectRatio string `json:"aspect_ratio,omitempty"`
	Frames      int    `json:"frames,omitempty"`
	FPS         int    `json:"fps,omitempty"`
	// UnsignedSeed is set if the seed was at least 2^63, so that Seed holds it minus 2^64.
	UnsignedSeed bool `json:"unsigned_seed,omitempty"`
	// Texts and Images are the model's inputs that are moderated, and Inputs the others, all by name.
	Inputs map[string]json.RawMessage `json:"inputs,omitempty"`
	Texts  map[string]string          `json:"texts,omitempty"`
	Images map[string]gang.Artifact   `json:"images,omitempty"`
	// ImageSize is the upright size of Image, if known. Only planning uses it, and it is not part of Sum.
	ImageSize Size `json:"-"`
}

// maxDeadline is a month.
const maxDeadline = 31 * 24 * 3600

// Sum tells requests apart: a tenant's retries of one have the same.
func (r *Request) Sum(tenant string) string {
	b, err := json.Marshal(r)
	if err != nil {
		panic(fmt.Sprintf("encode a request: %v", err)) // it has nothing that cannot be
	}
	sum := sha256.Sum256(fmt.Appendf(b, " %s", tenant))
	return hex.EncodeToString(sum[:12])
}

// check finds what is wrong with it whatever the model.
func (r *Request) check() error {
	refuse := gang.RefuseField
	for _, text := range []struct{ field, value string }{{"prompt", r.Prompt}, {"negative_prompt", r.Negative}} {
		if !utf8.ValidString(text.value) || len(text.value) > MaxPromptBytes {
			return refuse(text.field, "must be valid UTF-8 of at most %d bytes", MaxPromptBytes)
		}
	}
	switch {
	case !strings.ContainsFunc(r.Prompt, isVisible):
		return refuse("prompt", "must not be empty")
	case r.DeadlineSeconds < 0 || r.DeadlineSeconds > maxDeadline:
		return refuse("deadline_seconds", "%d is not between 1 and %d", r.DeadlineSeconds, maxDeadline)
	case len(r.Metadata) > maxMetadata:
		return refuse("metadata", "%d entries exceed the limit of %d", len(r.Metadata), maxMetadata)
	case len(r.Webhook) > maxURL:
		return refuse("webhook_url", "exceeds %d bytes", maxURL)
	}
	for key, value := range r.Metadata {
		if key == "" || len(key) > maxMetadataKey || len(value) > maxMetadataValue {
			return refuse("metadata", "%.64q: keys must have 1 to %d bytes, and values at most %d", key, maxMetadataKey, maxMetadataValue)
		}
	}
	return nil
}

func isVisible(r rune) bool { return !unicode.In(r, unicode.Z, unicode.Cc, unicode.Cf) }
