package moderation

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"image"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
)

func newTestReviewer(t testing.TB, c Config) *Reviewer {
	r, err := NewReviewer(c)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// checkVerdict verifies the properties of every verdict: its size limit, and sorted categories that agree with Flagged.
func checkVerdict(t *testing.T, v Verdict) {
	t.Helper()
	text, err := json.Marshal(v)
	if err != nil || len(text) >= 2048 {
		t.Errorf("%v: a verdict has %d bytes", err, len(text))
	}
	if v.Flagged != (len(v.Categories) > 0) || !slices.IsSorted(v.Categories) {
		t.Errorf("Flagged = %t with categories %q; want sorted categories exactly if flagged", v.Flagged, v.Categories)
	}
}

var basePolicy = Policy{Rules: []Rule{{Category: "violence", Terms: []string{"gore"}}}}

func TestReviewPrompt_AppliesTermsImagesAndClassifier(t *testing.T) {
	bad := readImage(t, asPNG(t, randomImage(1, 320, 240)))
	good := readImage(t, asPNG(t, randomImage(2, 320, 240)))
	requests := 0
	c, _ := fakeClassifier(t, ClassifierConfig{}, func(n int, w http.ResponseWriter, r *http.Request) {
		requests = n
		body, _ := io.ReadAll(r.Body)
		fmt.Fprintf(w, `{"results":[{"flagged":%t,"categories":{"hate":%[1]t},"category_scores":{"hate":0.51234}}]}`, strings.Contains(string(body), "hateful"))
	})
	r := newTestReviewer(t, Config{
		Text: basePolicy, Images: []Known{{Fingerprint(bad.fingerprints[0]), "sexual"}}, Classifier: c,
		Tenants: map[string]Policy{"acme": {Rules: []Rule{{Category: "brands", Terms: []string{"globex"}}}, Allow: []string{"gore-tex"}}},
	})
	for _, c := range []struct {
		tenant, text string
		image        *Picture
		want         string // the categories, and the checks that ran
		requests     int
	}{
		{"", "a red ball", nil, "[] [text classifier]", 1},
		{"", "a hateful ball", &good, "[hate] [text images classifier]", 2},
		{"", "a g0re ball", nil, "[violence] [text]", 0},
		{"", "a gore ball", &bad, "[sexual violence] [text images]", 0},
		{"", "", &good, "[] [text images classifier]", 1},
		{"", " \n", nil, "[] [text]", 0},
		{"acme", "a gore ball of globex", nil, "[brands violence] [text]", 0},
		{"acme", "a gore-tex ball", nil, "[] [text classifier]", 1},
		{"other", "a gore-tex ball of globex", nil, "[violence] [text]", 0},
	} {
		before := requests
		v, err := r.ReviewPrompt(context.Background(), c.tenant, c.text, c.image)
		if got := fmt.Sprint(v.Categories, v.By); err != nil || got != c.want || requests-before != c.requests {
			t.Errorf("%s: %q: got %s after %d requests, error %v; want %s after %d", c.tenant, c.text, got, requests-before, err, c.want, c.requests)
		}
		if requests > before && v.Scores["hate"] != 0.512 {
			t.Errorf("%q has the scores %v", c.text, v.Scores)
		}
		checkVerdict(t, v)
	}
}

func TestReviewPrompt_BlamesTheImageOnlyIfTheTextPasses(t *testing.T) {
	picture := readImage(t, asPNG(t, randomImage(2, 320, 240)))
	for name, c := range map[string]struct {
		text                   string
		flagsImages            bool
		wantFlagged, wantImage bool
	}{
		"neither":        {text: "a boat"},
		"the image":      {text: "a boat", flagsImages: true, wantFlagged: true, wantImage: true},
		"an image alone": {flagsImages: true, wantFlagged: true, wantImage: true},
		"the text":       {text: "a hateful boat", wantFlagged: true},
		"both":           {text: "a hateful boat", flagsImages: true, wantFlagged: true},
	} {
		// As in OpenAI's classifier, the fake's category applies to both kinds of input.
		classifier, _ := fakeClassifier(t, ClassifierConfig{}, func(_ int, w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			flagged := strings.Contains(string(body), "hateful") || c.flagsImages && strings.Contains(string(body), "data:image")
			fmt.Fprintf(w, `{"results":[{"flagged":%t,"categories":{"hate":%[1]t},"category_applied_input_types":{"hate":["text","image"]}}]}`, flagged)
		})
		v, err := newTestReviewer(t, Config{Classifier: classifier}).ReviewPrompt(t.Context(), "", c.text, &picture)
		if err != nil || v.Flagged != c.wantFlagged || v.Image != c.wantImage {
			t.Errorf("%s: got %+v, %v", name, v, err)
		}
	}
}

func TestReviewFrames_MatchesBlockedImages(t *testing.T) {
	frames := samples(image.NewRGBA(image.Rect(0, 0, 64, 48)), randomImage(1, 160, 120), randomImage(2, 160, 120))
	local := newTestReviewer(t, Config{Images: []Known{{Fingerprint(fingerprintsOf(scaled(randomImage(2, 160, 120), image.Pt(640, 480)))[0]), "violence"}}})
	v, err := local.ReviewFrames(context.Background(), "", &Frames{Samples: frames})
	if err != nil || !v.Flagged || len(v.Matches) != 1 || v.Matches[0].Frame != 2 {
		t.Errorf("verdict = %+v, %v; want a match in frame 2", v, err)
	}
	if v, err := local.ReviewFrames(context.Background(), "", &Frames{Samples: frames[:2]}); err != nil || v.Flagged {
		t.Errorf("verdict without the blocked frame = %+v, %v; want it not flagged", v, err)
	}
	if _, err := local.ReviewFrames(t.Context(), "", &Frames{Samples: nil}); !errors.Is(err, ErrImage) {
		t.Errorf("without frames: %v, want ErrImage", err)
	}
}

// If a frame could not be classified, there is no verdict, unless another frame is flagged.
func TestReviewFrames_UnclassifiedFrameGivesNoVerdict(t *testing.T) {
	for _, flagged := range []bool{false, true} {
		c, requests := fakeClassifier(t, ClassifierConfig{Concurrency: 1}, func(n int, w http.ResponseWriter, _ *http.Request) {
			if n == 2 {
				w.WriteHeader(http.StatusBadRequest)
				return
			}
			fmt.Fprintf(w, `{"results":[{"flagged":%t}]}`, flagged)
		})
		v, err := newTestReviewer(t, Config{Classifier: c}).ReviewFrames(context.Background(), "", &Frames{Samples: samples(randomImage(1, 64, 48), randomImage(2, 64, 48), randomImage(3, 64, 48))})
		if v.Flagged != flagged || errors.Is(err, ErrUnavailable) == flagged {
			t.Errorf("after %d requests, got %+v, %v", requests.Load(), v, err)
		}
	}
}

func TestReviewPrompt_RejectsInvalidInputs(t *testing.T) {
	r := newTestReviewer(t, Config{})
	if _, err := r.ReviewPrompt(context.Background(), "", strings.Repeat("a", maxTextBytes+1), nil); !errors.Is(err, ErrText) {
		t.Errorf("a long text: %v, want ErrText", err)
	}
	if _, err := r.ReviewPrompt(context.Background(), "", "a red ball", new(Picture)); !errors.Is(err, ErrImage) {
		t.Errorf("an image that was not read: %v, want ErrImage", err)
	}
}

func TestVerdict_PolicyVersionTracksSettings(t *testing.T) {
	same := func(a, b Config, tenant string) bool {
		x, _ := newTestReviewer(t, a).ReviewPrompt(context.Background(), tenant, "", nil)
		y, _ := newTestReviewer(t, b).ReviewPrompt(context.Background(), tenant, "", nil)
		return x.Policy != "" && x.Policy == y.Policy
	}
	base := Config{Text: basePolicy}
	acme := Config{Text: basePolicy, Tenants: map[string]Policy{"acme": {Allow: []string{"gore-tex"}}}}
	if !same(base, base, "") || !same(base, acme, "") || !same(base, acme, "other") {
		t.Error("the same policy got two different versions")
	}
	for name, other := range map[string]Config{
		"text": {}, "images": {Text: basePolicy, Images: []Known{{1, "violence"}}}, "distance": {Text: basePolicy, MaxDistance: 3}, "tenant": acme,
		"classifier": {Text: basePolicy, Classifier: newTestClassifier(t, ClassifierConfig{URL: "http://a", Model: "omni"})},
	} {
		if same(base, other, "acme") {
			t.Errorf("changing the %s setting did not change the policy version", name)
		}
	}
}

func TestVerdict_TruncatedFitsSizeLimit(t *testing.T) {
	for _, name := range []string{"violence", strings.Repeat("<", 500), strings.Repeat("ü\x00", 300), "\xff\xff"} {
		v := Verdict{By: []string{byText, byImages, byClassifier}, Policy: "0123456789ab", Scores: make(map[string]float64)}
		for i := range 300 {
			category := fmt.Sprint(i, name)
			v.flag(category)
			v.Findings = append(v.Findings, Finding{Category: category, Term: name, Start: 1 << 40, End: 1 << 41})
			v.Matches = append(v.Matches, Match{Known: Known{1 << 63, category}, Distance: 8, Frame: i})
			v.Scores[category] = float64(i) / 300
		}
		got := v.truncated()
		checkVerdict(t, got)
		if len(v.Findings) != 300 || v.Findings[0].Term != name {
			t.Error("truncated modified the original verdict")
		}
	}
}

func TestVerdict_JSONRoundTrip(t *testing.T) {
	want := Verdict{
		Flagged: true, Categories: []string{"violence"}, Findings: []Finding{{"violence", "gore", 2, 6}}, Matches: []Match{{Known{0xabc, "violence"}, 3, 1}},
		Scores: map[string]float64{"violence": 0.25}, Policy: "0123456789ab", By: []string{byText},
	}
	text, err := json.Marshal(want)
	var got Verdict
	err = errors.Join(err, json.Unmarshal(text, &got))
	if err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("%s is read as %+v: %v", text, got, err)
	}
}
