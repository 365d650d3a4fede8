package videoapi

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

// remixVideo creates a video that differs from a completed one only in its prompt, and perhaps its version.
func (s *API) remixVideo(w http.ResponseWriter, r *http.Request) error {
	original, err := s.requestedVideo(r)
	if err != nil {
		return err
	}
	if original.State != video.Succeeded {
		return &rest.Problem{Status: http.StatusConflict, Code: client.CodeNotCompleted, Param: "id", Message: fmt.Sprintf("cannot remix %s (%s): only completed videos can be remixed", original.ID, original.State)}
	}
	body := newVideoBody(nil)
	sub, err := s.readVideoBody(r, body)
	if err != nil {
		return err
	}
	sub.Tenant = original.Tenant
	sub.Request = original.Request
	sub.Request.Prompt = ""
	sub.Request.Remixes = original.ID
	if err := body.decode("prompt", &sub.Request.Prompt); err != nil {
		return err
	}
	sub.Request.Seed = &original.Seed
	sub.Request.Model, err = body.remixModel(&original.Record)
	if err != nil {
		return err
	}
	if err := s.checkVersion(r, sub.Request.Model); err != nil {
		return videoProblem(err)
	}
	if m, err := s.videos.Catalog().Find(sub.Request.Model); err == nil { // planning reports an unknown model
		if err := s.checkSameModel(m, &original.Record); err != nil {
			return err
		}
		ignored, err := body.ignoreUnused(m)
		if err != nil {
			return err
		}
		sub.Request.Ignored = video.MergeIgnored(original.Request.Ignored, ignored)
		m.KeepResolved(&sub.Request, &original.Plan)
	}
	if err := s.loadImages(r, &original, &sub); err != nil {
		return err
	}
	return s.create(w, r, sub)
}

// remixModel returns the model of a remix. It has a version only if the remix or the original named one, so a remix
// does not keep a version that a rollout chose. A model field without a version stays unused.
func (b *videoBody) remixModel(original *video.Record) (string, error) {
	if fields := b.unusedNamed("model"); len(fields) > 0 {
		f, err := chooseField(fields)
		if err != nil {
			return "", err
		}
		if requested := string(f.unquoted()); video.NamesVersion(requested) {
			b.markUsed("model")
			return requested, nil
		}
	}
	if video.NamesVersion(original.Request.Model) {
		return original.Plan.PinnedModel(), nil
	}
	return modelOf(original), nil
}

func modelOf(v *video.Record) string { return cmp.Or(v.Plan.Model, v.Request.Model) }

// checkSameModel refuses a remix whose version belongs to a different model than the original's.
func (s *API) checkSameModel(m *video.Model, original *video.Record) error {
	if same, err := s.videos.Catalog().Find(modelOf(original)); err == nil && same.Name == m.Name {
		return nil
	}
	return rest.Invalid("model", "a remix cannot change the model to %s: omit model, or send %s@VERSION", m.Name, modelOf(original))
}

// loadImages reads a video's images into a new request, which stores its own copies.
func (s *API) loadImages(r *http.Request, v *video.View, into *video.Submission) (err error) {
	var total int64
	for _, a := range v.Request.StoredImages() {
		total += a.Bytes
	}
	if total > config.MaxFileBytes {
		if err := s.reserveLargeUpload(r); err != nil {
			return err
		}
	}
	into.Request.Image = nil
	into.Request.Images = nil
	into.Images = make(map[string]video.Upload)
	if a := v.Request.Image; a != nil {
		into.Image, err = s.loadImage(r, v, *a)
		if err != nil {
			return err
		}
		into.ImageType = a.ContentType
	}
	for name, a := range v.Request.Images {
		content, err := s.loadImage(r, v, a)
		if err != nil {
			return err
		}
		into.Images[name] = video.Upload{Content: content, ContentType: a.ContentType}
	}
	return nil
}

func (s *API) loadImage(r *http.Request, v *video.View, a gang.Artifact) ([]byte, error) {
	if v.FilesExpired(time.Now()) {
		return nil, expiredProblem(v.ID, "image")
	}
	body, err := s.videos.Open(r.Context(), a)
	if err != nil {
		return nil, s.readProblem(r, v.ID, "image", err)
	}
	defer body.Close()
	content, err := io.ReadAll(io.LimitReader(body, maxImageBytes))
	if err != nil {
		return nil, s.readProblem(r, v.ID, "image", err)
	}
	return content, nil
}
