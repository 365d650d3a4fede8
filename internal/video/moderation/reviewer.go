package moderation

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/video/priority"
)

// ErrText means that a text is invalid. The message of an error that wraps it is meant for the client.
var ErrText = errors.New("invalid text")

// Limits of one review.
const (
	maxTextBytes        = 64 << 10
	maxRequestsPerVideo = 16
)

// Config holds the policies and the classifier that a Reviewer applies.
type Config struct {
	Text Policy
	// Tenants holds each tenant's rules and allowed phrases, which apply in addition to Text.
	Tenants map[string]Policy
	Images  []Known
	// MaxDistance is the number of bits, from 1 to 16, in which a fingerprint may differ from a blocked image's and
	// still match. The default is 8.
	MaxDistance int
	// Classifier, if not nil, checks the inputs that the local rules do not flag.
	Classifier *Classifier
}

// Reviewer moderates requests before rendering, and frames afterward. It is immutable, and safe for concurrent use.
//
// Invariant: an error from a check never produces a passing verdict. A classifier that ignores images does not cause an
// error, so the verdict can pass, but Verdict.Frames omits the frames that it ignored.
type Reviewer struct {
	config  Config
	text    *Text
	tenants map[string]*Text
	// versions holds the policy version of each tenant that has its own rules. The entry for "" applies to the others.
	versions map[string]string
}

// NewReviewer compiles the policies. The error lists all problems of the first invalid one.
func NewReviewer(c Config) (*Reviewer, error) {
	c.MaxDistance = cmp.Or(c.MaxDistance, 8)
	if c.MaxDistance < 1 || c.MaxDistance > 16 || len(c.Images) > maxKnownImages {
		return nil, fmt.Errorf("moderation: %d images with match distance %d: the limits are %d images and 1 to 16 bits", len(c.Images), c.MaxDistance, maxKnownImages)
	}
	r := &Reviewer{config: c, tenants: make(map[string]*Text), versions: make(map[string]string)}
	var err error
	r.text, err = NewText(c.Text)
	if err != nil {
		return nil, err
	}
	var classifier ClassifierConfig
	if c.Classifier != nil {
		classifier = c.Classifier.config
	}
	r.versions[""] = version(c.Text, c.Images, c.MaxDistance, classifier.Model, classifier.Thresholds)
	for _, tenant := range slices.Sorted(maps.Keys(c.Tenants)) {
		r.tenants[tenant], err = NewText(c.Tenants[tenant])
		if err != nil {
			return nil, fmt.Errorf("tenant %q: %w", tenant, err)
		}
		r.versions[tenant] = version(r.versions[""], c.Tenants[tenant])
	}
	return r, nil
}

// Digest identifies the policies of all tenants together.
func (r *Reviewer) Digest() string { return version(r.versions, r.config.Classifier != nil) }

// version returns a short hash of the settings that determine verdicts.
func version(values ...any) string {
	text, err := json.Marshal(values)
	if err != nil {
		panic(err) // the values are strings and finite numbers
	}
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:6])
}

func (r *Reviewer) newVerdict(tenant string) Verdict {
	version, hasOwnPolicy := r.versions[tenant]
	if !hasOwnPolicy {
		version = r.versions[""]
	}
	return Verdict{Policy: version}
}

// PromptText returns the text to review for a request. A negative prompt names what the video should not show, so it
// is omitted unless the policy sets CheckNegative.
func (r *Reviewer) PromptText(tenant, prompt, negative string) string {
	if negative != "" && (r.config.Text.CheckNegative || r.config.Tenants[tenant].CheckNegative) {
		return prompt + "\n" + negative
	}
	return prompt
}

// ReviewPrompt reviews a request's text and image. The image may be nil. An error means that there is no verdict:
// retry later after ErrUnavailable, and refuse the request after ErrText.
func (r *Reviewer) ReviewPrompt(ctx context.Context, tenant, text string, image *Picture) (Verdict, error) {
	if len(text) > maxTextBytes {
		return Verdict{}, fmt.Errorf("%w: %d bytes exceed the limit of %d", ErrText, len(text), maxTextBytes)
	}
	if image != nil && len(image.jpeg) == 0 {
		return Verdict{}, fmt.Errorf("%w: it was not read by ReadImage", ErrImage)
	}
	v := r.newVerdict(tenant)
	v.By = append(v.By, byText)
	policies := []*Text{r.text}
	if tenantPolicy := r.tenants[tenant]; tenantPolicy != nil {
		policies = append(policies, tenantPolicy)
	}
	v.Findings = checkPolicies(text, policies...)
	for _, f := range v.Findings {
		v.flag(f.Category)
	}
	var images [][]byte
	if image != nil {
		images = append(images, image.jpeg)
		r.matchImages(&v, []fingerprints{image.fingerprints})
	}
	if blank := strings.TrimSpace(text) == ""; v.Flagged || r.config.Classifier == nil || blank && image == nil {
		return v.truncated(), nil
	} else if blank {
		text = ""
	}
	result, err := r.config.Classifier.classify(ctx, promptRank, text, images...)
	if err != nil {
		return Verdict{}, fmt.Errorf("review a prompt: %w", err)
	}
	v.By = append(v.By, byClassifier)
	v.merge(result)
	if v.Flagged && image != nil {
		v.Image, err = r.acceptsText(ctx, text)
		if err != nil {
			return Verdict{}, fmt.Errorf("review a prompt without its image: %w", err)
		}
	}
	return v.truncated(), nil
}

// promptRank puts prompts before all frames: a prompt is one small request, and GPUs may be waiting for it.
var promptRank = priority.Rank{Tier: math.MaxInt}

// acceptsText reports whether the classifier accepts a text on its own. The response for a text with an image does
// not show which of the two was flagged, because a category can apply to both.
func (r *Reviewer) acceptsText(ctx context.Context, text string) (bool, error) {
	if text == "" {
		return true, nil
	}
	result, err := r.config.Classifier.classify(ctx, promptRank, text)
	return len(result.categories) == 0, err
}

// matchImages compares images with the blocked list, and adds the matches to the verdict.
func (r *Reviewer) matchImages(v *Verdict, pictures []fingerprints) {
	v.By = append(v.By, byImages)
	for i, p := range pictures {
		if m, found := p.match(r.config.Images, r.config.MaxDistance); found {
			m.Frame = i
			v.Matches = append(v.Matches, m)
			v.flag(m.Category)
		}
	}
}
