package videoapi

import (
	"cmp"
	"crypto/subtle"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

// getVideoContent sends one of a video's files, or the requested range of it.
func (s *API) getVideoContent(w http.ResponseWriter, r *http.Request) error {
	variant := cmp.Or(r.URL.Query().Get("variant"), "video")
	urlExpired, err := s.checkSignedURL(r, variant)
	if err != nil {
		return err
	}
	v, err := s.requestedVideo(r)
	now := time.Now()
	switch {
	case err == nil && v.FilesExpired(now) && (v.State == video.Succeeded || readsUnpublished(r, &v, variant)): // rather than errSignedURL, which suggests that a new URL would work
		return expiredProblem(v.ID, "content")
	case urlExpired:
		return errSignedURL
	case err != nil:
		return err
	}
	a, err := fileOf(r, &v, variant)
	if err != nil {
		return err
	}
	body, err := s.videos.Open(r.Context(), *a)
	if err != nil {
		return s.readProblem(r, v.ID, strings.Replace(variant, "unpublished", "unpublished output", 1), err)
	}
	defer body.Close()
	maxAge := max(0, time.Until(v.ServedUntil(now, signedURLLifetime)))
	w.Header().Set("Cache-Control", fmt.Sprintf("private, max-age=%d", maxAge/time.Second))
	rest.SendFile(w, r, s.log, string(v.ID), a, body)
	return nil
}

func expiredProblem(id video.ID, what string) *rest.Problem {
	return &rest.Problem{Status: http.StatusNotFound, Code: client.CodeExpired, Param: "id", Message: fmt.Sprintf("the %s of %s is no longer available", what, id)}
}

// readProblem returns the problem for a failed read of a file. A missing file has been lost, unless the video has
// just expired or been deleted. Both cases get the same error code, because clients use the code to decide whether to
// retry.
func (s *API) readProblem(r *http.Request, id video.ID, what string, err error) *rest.Problem {
	if !errors.Is(err, video.ErrNotFound) {
		return &rest.Problem{Status: http.StatusBadGateway, Code: client.CodeBlobStore, Cause: err, RetryAfter: 1, Message: fmt.Sprintf("cannot read the %s of %s from the blob store", what, id)}
	}
	p := expiredProblem(id, what)
	if v, lookupErr := s.requestedVideo(r); lookupErr == nil && v.State == video.Succeeded && !v.FilesExpired(time.Now()) {
		s.log.Error("a published file is missing from the blob store; it is lost unless its video is being deleted", "video", id, "error", err)
		p.Message = fmt.Sprintf("the %s of %s is missing from the blob store, although it has not expired: unless the video is being deleted, ask the operator to restore it", what, id)
	}
	return p
}

// readsUnpublished reports whether a request may download a failed video's output. Only operators may, because that
// output is not moderated.
func readsUnpublished(r *http.Request, v *video.View, variant string) bool {
	return variant == "unpublished" && v.State == video.Failed && rest.InfoOf(r).IsOperator()
}

// fileOf returns the requested file of a video.
func fileOf(r *http.Request, v *video.View, variant string) (*gang.Artifact, error) {
	if readsUnpublished(r, v, variant) && v.Files != nil {
		a := v.Files.Video
		a.ContentType = "application/octet-stream" // it may not be a video
		return &a, nil
	}
	if v.State != video.Succeeded || v.Files == nil {
		p := &rest.Problem{Status: http.StatusNotFound, Code: client.CodeNoArtifact, Param: "id", Message: fmt.Sprintf("%s (%s) has no content to download", v.ID, v.State)}
		if !v.State.Terminal() {
			p.RetryAfter = int(pollAfter / time.Second)
		}
		return nil, p
	}
	a, known := variants(v.Files)[variant]
	if !known {
		return nil, &rest.Problem{Status: http.StatusNotFound, Code: client.CodeNoArtifact, Param: "variant", Message: fmt.Sprintf("%s has no variant %.40q: use video, thumbnail or spritesheet", v.ID, variant)}
	}
	return a, nil
}

var errSignedURL = &rest.Problem{Status: http.StatusForbidden, Code: client.CodeForbidden, Message: "the signed URL is invalid or has expired: retrieve the video again for new links"}

// checkSignedURL verifies a request's signature, if it has one, and reports whether the URL has expired.
func (s *API) checkSignedURL(r *http.Request, variant string) (urlExpired bool, err error) {
	if !IsSignedURL(r) {
		return false, nil
	}
	q := r.URL.Query()
	expires, err := strconv.ParseInt(q.Get("expires"), 10, 64)
	if err != nil {
		return false, errSignedURL
	}
	want, err := s.videos.SignLink(video.ID(r.PathValue("id")), variant, expires)
	if err != nil {
		return false, err
	}
	if subtle.ConstantTimeCompare([]byte(want), []byte(q.Get("signature"))) != 1 {
		return false, errSignedURL
	}
	return time.Now().Unix() > expires, nil
}
