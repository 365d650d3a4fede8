package videoapi

import (
	"crypto/subtle"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

// videoContent sends a file of a video, or the part of it that is asked for.
func (s *API) videoContent(w http.ResponseWriter, r *http.Request) error {
	variant := r.URL.Query().Get("variant")
	if variant == "" {
		variant = "video"
	}
	if IsLink(r) {
		if err := s.checkLink(r, variant); err != nil {
			return err
		}
	}
	v, err := s.video(r)
	if err != nil {
		return err
	}
	a, err := s.fileOf(&v, variant)
	if err != nil {
		return err
	}
	body, err := s.videos.Open(r.Context(), *a)
	if err != nil {
		return fileProblem(v.ID, variant, err)
	}
	defer body.Close()
	w.Header().Set("Cache-Control", "private, max-age=3600")
	rest.SendFile(w, r, s.log, string(v.ID), a, body)
	return nil
}

func fileProblem(id video.ID, what string, err error) *rest.Problem {
	if errors.Is(err, video.ErrNotFound) {
		return &rest.Problem{Status: http.StatusNotFound, Code: client.CodeExpired, Param: "id", Message: fmt.Sprintf("the %s of %s is no longer available", what, id)}
	}
	return &rest.Problem{Status: http.StatusBadGateway, Code: client.CodeBlobStore, Cause: err, RetryAfter: 1, Message: fmt.Sprintf("cannot read the %s of %s from the blob store", what, id)}
}

// fileOf is a file of a video that is done. Of any other nothing is readable, whatever was made.
func (s *API) fileOf(v *video.View, variant string) (*gang.Artifact, error) {
	if v.State != video.Succeeded || v.Files == nil {
		p := &rest.Problem{Status: http.StatusNotFound, Code: client.CodeNoArtifact, Param: "id", Message: fmt.Sprintf("%s (%s) has no content to download", v.ID, v.State)}
		if !v.State.Terminal() {
			p.RetryAfter = int(pollAfter / time.Second)
		}
		return nil, p
	}
	a, known := variants(v.Files)[variant]
	if !known || a == nil {
		return nil, &rest.Problem{Status: http.StatusNotFound, Code: client.CodeNoArtifact, Param: "variant", Message: fmt.Sprintf("%s has no variant %.40q: use video, thumbnail or spritesheet", v.ID, variant)}
	}
	return a, nil
}

func (s *API) checkLink(r *http.Request, variant string) error {
	q := r.URL.Query()
	expires, err := strconv.ParseInt(q.Get("expires"), 10, 64)
	want := ""
	if err == nil {
		if want, err = s.videos.SignLink(video.ID(r.PathValue("id")), variant, expires); err != nil {
			return err
		}
	}
	if err != nil || subtle.ConstantTimeCompare([]byte(want), []byte(q.Get("signature"))) != 1 || time.Now().Unix() > expires {
		return &rest.Problem{Status: http.StatusForbidden, Code: client.CodeForbidden, Message: "the signed URL is invalid or has expired: retrieve the video again for new links"}
	}
	return nil
}
