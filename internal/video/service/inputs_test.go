package service

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

// imageReviewer flags and refuses images by their content.
type imageReviewer struct{ *harness }

func (r imageReviewer) NormalizeImage(_ context.Context, content []byte, _ video.Size) ([]byte, string, error) {
	if string(content) == "corrupt" {
		return nil, "", gang.RefuseField("input_reference", "corrupt")
	}
	return slices.Concat([]byte("normalized "), content), "image/png", nil
}

func (r imageReviewer) Prompt(ctx context.Context, tenant, text string, image []byte) (video.Verdict, error) {
	verdict, err := r.harness.Prompt(ctx, tenant, text, image)
	verdict.Flagged = verdict.Flagged || string(image) == "normalized forbidden"
	return verdict, err
}

// withInputs runs f with a model that has a text input and two image inputs.
func withInputs(t *testing.T, f func(ctx context.Context, h *harness)) {
	runService(t, func(ctx context.Context, h *harness) {
		settings := *h.leader().settings.Load()
		settings.Review = imageReviewer{h}
		settings.Catalog.Models = slices.Clone(testCatalog.Models)
		settings.Catalog.Models[0].Inputs = []video.ModelInput{
			{Name: "audio", Param: "audio_prompt", Type: video.InputText},
			{Name: "last", Param: "last_frame", Type: video.InputImage}, {Name: "mask", Param: "mask", Type: video.InputImage},
		}
		h.leader().settings.Store(&settings)
		f(ctx, h)
	})
}

func submissionWithInputs(audio, last, mask string) video.Submission {
	sub := submission("a calm sea")
	sub.Key = audio + last + mask
	sub.Request.Texts = map[string]string{"audio": audio}
	sub.Images = map[string]video.Upload{"last": {Content: []byte(last)}, "mask": {Content: []byte(mask)}}
	return sub
}

func TestInputs_ReachTheGangAndAreDeleted(t *testing.T) {
	withInputs(t, func(ctx context.Context, h *harness) {
		v := h.awaitState(ctx, h.create(ctx, submissionWithInputs("waves", "a", "b")).ID, video.Succeeded)
		h.locked(func() {
			inputs := h.gangs[v.ID.GangID()].Spec.Inputs
			if err := gang.CheckInputs(inputs); err != nil || len(inputs) != 2 || inputs["last_frame"].Bytes != int64(len("normalized a")) {
				t.Errorf("the gang has the inputs %+v, %v", inputs, err)
			}
		})
		if err := h.leader().Delete(ctx, v.ID); err != nil {
			t.Fatal(err)
		}
		h.until("the video's images are removed", func() bool { return len(h.storedKeys(v.ID)) == 0 })
	})
}

func TestInputs_AreModerated(t *testing.T) {
	for _, c := range []struct {
		sub  video.Submission
		code string
	}{
		{submissionWithInputs("forbidden", "a", "b"), video.CodeInputText},
		{submissionWithInputs("waves", "forbidden", "b"), video.CodeInputImage},
		{submissionWithInputs("waves", "a", "forbidden"), video.CodeInputImage},
	} {
		withInputs(t, func(ctx context.Context, h *harness) {
			v := h.awaitState(ctx, h.create(ctx, c.sub).ID, video.Rejected)
			if v.Failure.Code != c.code || v.Submitted {
				t.Errorf("%s: %+v, want %s", c.sub.Key, v.Failure, c.code)
			}
			h.until("the video's images are removed", func() bool { return len(h.storedKeys(v.ID)) == 0 })
		})
	}
}

func TestInputs_RefusedAndRepeatedRequestsLeaveNoImages(t *testing.T) {
	withInputs(t, func(ctx context.Context, h *harness) {
		_, _, err := h.leader().Create(ctx, submissionWithInputs("waves", "a", "corrupt"))
		if refused, ok := errors.AsType[*gang.RefusedError](err); !ok || refused.Field != "mask" {
			t.Errorf("Create with a corrupt image = %v, want a refusal of the field mask", err)
		}
		first := submissionWithInputs("waves", "a", "b")
		other := submissionWithInputs("waves", "a", "c")
		other.Key = first.Key
		if id := h.create(ctx, first).ID; h.create(ctx, first).ID != id {
			t.Error("a retry creates another video")
		}
		if _, _, err := h.leader().Create(ctx, other); !errors.Is(err, video.ErrKeyTaken) {
			t.Errorf("Create with a different image and the same key = %v, want ErrKeyTaken", err)
		}
		if all, err := h.blobs.Keys(ctx, "inputs/"); len(all) != 2 {
			t.Errorf("the store has %q, %v; want only the accepted video's 2 images", all, err)
		}
	})
}
