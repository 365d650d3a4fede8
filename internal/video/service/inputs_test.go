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
type imageReviewer struct{ *bench }

func (r imageReviewer) NormalizeImage(_ context.Context, content []byte, _ video.Size) ([]byte, string, error) {
	if string(content) == "corrupt" {
		return nil, "", gang.RefuseField("input_reference", "corrupt")
	}
	return slices.Concat([]byte("normalized "), content), "image/png", nil
}

func (r imageReviewer) Prompt(ctx context.Context, tenant, text string, image []byte) (video.Verdict, error) {
	verdict, err := r.bench.Prompt(ctx, tenant, text, image)
	verdict.Flagged = verdict.Flagged || string(image) == "normalized forbidden"
	return verdict, err
}

// withInputs runs f with a model that has a text input and two image inputs.
func withInputs(t *testing.T, f func(ctx context.Context, b *bench)) {
	inBubble(t, func(ctx context.Context, b *bench) {
		settings := *b.leader().settings.Load()
		settings.Review = imageReviewer{b}
		settings.Catalog.Models = slices.Clone(catalog.Models)
		settings.Catalog.Models[0].Inputs = []video.ModelInput{
			{Name: "audio", Param: "audio_prompt", Type: video.InputText},
			{Name: "last", Param: "last_frame", Type: video.InputImage}, {Name: "mask", Param: "mask", Type: video.InputImage},
		}
		b.leader().settings.Store(&settings)
		f(ctx, b)
	})
}

func askWith(audio, last, mask string) video.Ask {
	ask := sea("a calm sea")
	ask.Key = audio + last + mask
	ask.Request.Texts = map[string]string{"audio": audio}
	ask.Images = map[string]video.Upload{"last": {Content: []byte(last)}, "mask": {Content: []byte(mask)}}
	return ask
}

func TestInputs_ReachTheGangAndAreDeleted(t *testing.T) {
	withInputs(t, func(ctx context.Context, b *bench) {
		v := b.becomes(ctx, b.ask(ctx, askWith("waves", "a", "b")).ID, video.Succeeded)
		b.set(func() {
			inputs := b.gangs[v.ID.GangID()].Spec.Inputs
			if err := gang.CheckInputs(inputs); err != nil || len(inputs) != 2 || inputs["last_frame"].Bytes != int64(len("normalized a")) {
				t.Errorf("the gang has the inputs %+v, %v", inputs, err)
			}
		})
		if err := b.leader().Delete(ctx, v.ID); err != nil {
			t.Fatal(err)
		}
		b.until("its images are removed", func() bool { return len(b.stored(v.ID)) == 0 })
	})
}

func TestInputs_AreModerated(t *testing.T) {
	for _, c := range []struct {
		ask  video.Ask
		code string
	}{
		{askWith("forbidden", "a", "b"), video.CodeInputText},
		{askWith("waves", "forbidden", "b"), video.CodeInputImage},
		{askWith("waves", "a", "forbidden"), video.CodeInputImage},
	} {
		withInputs(t, func(ctx context.Context, b *bench) {
			v := b.becomes(ctx, b.ask(ctx, c.ask).ID, video.Rejected)
			if v.Failure.Code != c.code || v.Submitted {
				t.Errorf("%s: %+v, want %s", c.ask.Key, v.Failure, c.code)
			}
			b.until("its images are removed", func() bool { return len(b.stored(v.ID)) == 0 })
		})
	}
}

func TestInputs_RefusedAndRepeatedRequestsLeaveNoImages(t *testing.T) {
	withInputs(t, func(ctx context.Context, b *bench) {
		_, _, err := b.leader().Create(ctx, askWith("waves", "a", "corrupt"))
		if refused, ok := errors.AsType[*gang.RefusedError](err); !ok || refused.Field != "mask" {
			t.Errorf("with a corrupt image: %v", err)
		}
		first, other := askWith("waves", "a", "b"), askWith("waves", "a", "c")
		other.Key = first.Key
		if id := b.ask(ctx, first).ID; b.ask(ctx, first).ID != id {
			t.Error("a retry creates another video")
		}
		if _, _, err := b.leader().Create(ctx, other); !errors.Is(err, video.ErrKeyTaken) {
			t.Errorf("with another image under the same key: %v", err)
		}
		if all, err := b.blobs.Keys(ctx, "inputs/"); len(all) != 2 {
			t.Errorf("stored are %q, %v", all, err)
		}
	})
}
