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

// ErrText is wrapped by errors that say what is wrong with a text, for who sent it.
var ErrText = errors.New("invalid text")

// Limits of what is reviewed at once.
const (
	maxTextBytes        = 64 << 10
	maxRequestsPerVideo = 16
)

// Config is what videos are held against.
type Config struct {
	Text Policy
	// Tenants have rules and allowed phrases that count for their texts beside those of Text.
	Tenants map[string]Policy
	Images  []Known
	// MaxDistance is in how many of 64 bits a picture may differ from a known image to be taken for
	// it, from 1 to 16; 0 stands for 8.
	MaxDistance int
	// Classifier is asked about what nothing else is held against; nil where there is none.
	Classifier *Classifier
}

// Reviewer reviews videos before and after they are made. It may be used by many at once.
type Reviewer struct {
	config  Config
	text    *Text
	tenants map[string]*Text
	// versions are the policies' own, by tenant; that of all others is under "".
	versions map[string]string
}

// NewReviewer reads the policies. Its error names all that is wrong with the first bad one.
func NewReviewer(c Config) (*Reviewer, error) {
	c.MaxDistance = cmp.Or(c.MaxDistance, 8)
	if c.MaxDistance < 1 || c.MaxDistance > 16 || len(c.Images) > maxKnown {
		return nil, fmt.Errorf("moderation: %d images with match distance %d: the limits are %d images and 1 to 16 bits", len(c.Images), c.MaxDistance, maxKnown)
	}
	r := &Reviewer{config: c, tenants: make(map[string]*Text), versions: make(map[string]string)}
	var err error
	r.text, err = NewText(c.Text)
	if err != nil {
		return nil, err
	}
	var asked ClassifierConfig
	if c.Classifier != nil {
		asked = c.Classifier.config
	}
	r.versions[""] = version(c.Text, c.Images, c.MaxDistance, asked.Model, asked.Thresholds)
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

// version is a short hash of what decides.
func version(of ...any) string {
	text, err := json.Marshal(of)
	if err != nil {
		panic(err) // these are texts and finite numbers
	}
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:6])
}

func (r *Reviewer) verdict(tenant string) Verdict {
	version, own := r.versions[tenant]
	if !own {
		version = r.versions[""]
	}
	return Verdict{Policy: version}
}

// PromptText returns the text to review for a request. A negative prompt names what the user
// wants absent, so it is left out unless the policy opts in.
func (r *Reviewer) PromptText(tenant, prompt, negative string) string {
	if negative != "" && (r.config.Text.CheckNegative || r.config.Tenants[tenant].CheckNegative) {
		return prompt + "\n" + negative
	}
	return prompt
}

// ReviewPrompt reviews what a video is asked for with; the image may be nil. An error leaves open
// whether it is in order: with ErrUnavailable ask again later, with ErrText the text is at fault.
func (r *Reviewer) ReviewPrompt(ctx context.Context, tenant, text string, image *Picture) (Verdict, error) {
	if len(text) > maxTextBytes {
		return Verdict{}, fmt.Errorf("%w: %d bytes exceed the limit of %d", ErrText, len(text), maxTextBytes)
	}
	if image != nil && len(image.jpeg) == 0 {
		return Verdict{}, fmt.Errorf("%w: it was not read by ReadImage", ErrImage)
	}
	v := r.verdict(tenant)
	v.By = append(v.By, byText)
	policies := []*Text{r.text}
	if own := r.tenants[tenant]; own != nil {
		policies = append(policies, own)
	}
	v.Findings = check(text, policies...)
	for _, f := range v.Findings {
		v.flag(f.Category)
	}
	var shown [][]byte
	if image != nil {
		shown = append(shown, image.jpeg)
		r.compare(&v, []looks{image.looks})
	}
	if blank := strings.TrimSpace(text) == ""; v.Flagged || r.config.Classifier == nil || blank && image == nil {
		return v.fitted(), nil
	} else if blank {
		text = ""
	}
	o, err := r.config.Classifier.ask(ctx, promptRank, text, shown...)
	if err != nil {
		return Verdict{}, fmt.Errorf("review a prompt: %w", err)
	}
	v.By = append(v.By, byClassifier)
	v.heed(o)
	if v.Flagged && image != nil {
		v.Image, err = r.acceptsText(ctx, text)
		if err != nil {
			return Verdict{}, fmt.Errorf("review a prompt without its image: %w", err)
		}
	}
	return v.fitted(), nil
}

// promptRank comes before all frames: a prompt is one small request, and GPUs may be waiting for it.
var promptRank = priority.Rank{Tier: math.MaxInt}

// acceptsText asks the classifier about a text alone. Its answer about a text with an image does not say which
// one it flagged, because a category can apply to both.
func (r *Reviewer) acceptsText(ctx context.Context, text string) (bool, error) {
	if text == "" {
		return true, nil
	}
	o, err := r.config.Classifier.ask(ctx, promptRank, text)
	return len(o.categories) == 0, err
}

// compare holds pictures against the known images.
func (r *Reviewer) compare(v *Verdict, pictures []looks) {
	v.By = append(v.By, byImages)
	for i, p := range pictures {
		if m, found := p.match(r.config.Images, r.config.MaxDistance); found {
			m.Frame = i
			v.Matches = append(v.Matches, m)
			v.flag(m.Category)
		}
	}
}
