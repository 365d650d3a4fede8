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
	// maxMetadata limits the key-value pairs that a user can attach to a video. gangd does not interpret them.
	maxMetadata      = 16
	maxMetadataKey   = 64
	maxMetadataValue = 512
	maxURLBytes      = 2048
)

// Request holds the parameters that a user sent for a video. It does not change once it is accepted.
type Request struct {
	// Model is the requested name: a model, an alias, NAME@VERSION, or empty for the default.
	Model  string `json:"model,omitempty"`
	Prompt string `json:"prompt"`
	// Negative is the negative prompt, which describes what the video should not show.
	Negative string `json:"negative,omitempty"`
	// Seconds is 0, and Size is empty, to use the model's default.
	Seconds int    `json:"seconds,omitempty"`
	Size    string `json:"size,omitempty"`
	Tier    string `json:"tier,omitempty"`
	// Seed is nil to use a random seed.
	Seed *int64 `json:"seed,omitempty"`
	// Image locates the video's first frame in the blob store.
	Image *gang.Artifact `json:"image,omitempty"`
	// Remixes is the original video, if this request is a remix.
	Remixes ID `json:"remixes,omitempty"`
	// DeadlineSeconds is how long after acceptance an unfinished video expires. If 0, the tier's deadline applies.
	DeadlineSeconds int               `json:"deadline_s,omitempty"`
	Metadata        map[string]string `json:"metadata,omitempty"`
	// Webhook is a URL that is notified when this video ends, in addition to the tenant's registered endpoints.
	Webhook string `json:"webhook,omitempty"`

	AspectRatio string `json:"aspect_ratio,omitempty"`
	Frames      int    `json:"frames,omitempty"`
	FPS         int    `json:"fps,omitempty"`
	// UnsignedSeed is set if the seed was at least 2^63, so that Seed holds it minus 2^64.
	UnsignedSeed bool `json:"unsigned_seed,omitempty"`
	// Inputs, Texts and Images hold the values of the model's inputs, keyed by name. Texts and Images are moderated.
	// Inputs holds the scalar values, which are not.
	Inputs map[string]json.RawMessage `json:"inputs,omitempty"`
	Texts  map[string]string          `json:"texts,omitempty"`
	Images map[string]gang.Artifact   `json:"images,omitempty"`
	// Ignored names the fields that were sent, but have no effect. MergeIgnored limits it, and it is not part of Sum.
	Ignored []string `json:"ignored,omitempty"`
	// ImageSize is the upright size of Image, if known. Only planning uses it, and it is not part of Sum.
	ImageSize Size `json:"-"`
}

// maxDeadlineSeconds is 31 days, in seconds.
const maxDeadlineSeconds = 31 * 24 * 3600

// Sum returns a digest of the request and its tenant. Retries of a request have the same digest.
func (r *Request) Sum(tenant string) string {
	effective := *r
	effective.Ignored = nil
	b, err := json.Marshal(&effective)
	if err != nil {
		panic(fmt.Sprintf("encode a request: %v", err)) // every field is encodable
	}
	sum := sha256.Sum256(fmt.Appendf(b, " %s", tenant))
	return hex.EncodeToString(sum[:12])
}

// check validates the parts of a request that do not depend on its model.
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
	case r.DeadlineSeconds < 0 || r.DeadlineSeconds > maxDeadlineSeconds:
		return refuse("deadline_seconds", "%d is not between 1 and %d", r.DeadlineSeconds, maxDeadlineSeconds)
	case len(r.Metadata) > maxMetadata:
		return refuse("metadata", "%d entries exceed the limit of %d", len(r.Metadata), maxMetadata)
	case len(r.Webhook) > maxURLBytes:
		return refuse("webhook_url", "exceeds %d bytes", maxURLBytes)
	}
	for key, value := range r.Metadata {
		if key == "" || len(key) > maxMetadataKey || len(value) > maxMetadataValue {
			return refuse("metadata", "%.64q: keys must have 1 to %d bytes, and values at most %d", key, maxMetadataKey, maxMetadataValue)
		}
	}
	return nil
}

func isVisible(r rune) bool { return !unicode.In(r, unicode.Z, unicode.Cc, unicode.Cf) }
