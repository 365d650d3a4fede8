package moderation

import (
	"encoding/json"
	"fmt"
	"image"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/gangd/gangd/internal/video/media"
)

func samples(frames ...image.Image) (out []media.Sample) {
	for _, f := range frames {
		jpeg, _ := encodeForClassifier(f)
		out = append(out, media.Sample{JPEG: jpeg, Fingerprints: media.Fingerprints(f)})
	}
	return out
}

func TestReviewFrames_CountsWhatTheClassifierSaw(t *testing.T) {
	frames := slices.Repeat(samples(randomImage(1, 64, 48)), 101)
	for applied, want := range map[string]int{`{}`: 101, `{"a":["text"],"b":["image"]}`: 101, `{"a":["text"],"b":[]}`: 0} {
		var images atomic.Int64
		c, requests := fakeClassifier(t, ClassifierConfig{Batch: 8}, func(_ int, w http.ResponseWriter, r *http.Request) {
			var body struct{ Input []any }
			if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
				t.Error(err)
			}
			images.Add(int64(len(body.Input)))
			fmt.Fprintf(w, `{"results":[{"flagged":false,"category_applied_input_types":%s}]}`, applied)
		})
		v, err := newTestReviewer(t, Config{Classifier: c}).ReviewFrames(t.Context(), "", &Frames{Samples: frames})
		if err != nil || v.Frames != want || requests.Load() != 13 || images.Load() != 101 {
			t.Errorf("%s: %+v, %v, after %d images in %d requests", applied, v, err, images.Load(), requests.Load())
		}
	}
}

func TestReviewFrames_RetrySendsOnlyTheRest(t *testing.T) {
	var answered atomic.Int64
	c, _ := fakeClassifier(t, ClassifierConfig{}, func(n int, w http.ResponseWriter, _ *http.Request) {
		if n%10 == 0 {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		answered.Add(1)
		fmt.Fprint(w, `{"results":[{"flagged":false}]}`)
	})
	r := newTestReviewer(t, Config{Classifier: c})
	frames := &Frames{Samples: slices.Repeat(samples(randomImage(1, 64, 48)), 42)}
	for range 5 {
		if v, err := r.ReviewFrames(t.Context(), "", frames); err == nil && v.Frames == 42 && answered.Load() == 42 {
			return
		}
	}
	t.Errorf("the classifier returned %d results, want one for each of the 42 frames", answered.Load())
}
