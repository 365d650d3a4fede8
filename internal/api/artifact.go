package api

import (
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/video"
)

var anyFile = rest.File{"*/*"}

func (s *Server) getArtifact(w http.ResponseWriter, r *http.Request) error {
	if r.URL.Query().Has("member") {
		return s.sendMemberOutput(w, r)
	}
	return s.sendArtifact(w, r, "artifact", func(g ganginfo.Status) *gang.Artifact { return g.Artifact })
}

func (s *Server) getThumbnail(w http.ResponseWriter, r *http.Request) error {
	return s.sendArtifact(w, r, "thumbnail", func(g ganginfo.Status) *gang.Artifact { return g.Thumbnail })
}

// sendArtifact sends the artifact that selectArtifact picks from the gang's status. description names the artifact in errors.
func (s *Server) sendArtifact(w http.ResponseWriter, r *http.Request, description string, selectArtifact func(ganginfo.Status) *gang.Artifact) error {
	g, err := s.requestedGang(r)
	if err != nil {
		return err
	}
	if v, isVideo := video.FromGangID(g.ID); isVideo { // the ID identifies a video's gang even if its specification is lost
		return videoGangProblem(g.ID, v)
	}
	a := selectArtifact(g)
	if a == nil {
		return &rest.Problem{Status: http.StatusNotFound, Code: client.CodeNoArtifact, Param: "id",
			Message: fmt.Sprintf("%s (%s) has no %s", g.ID, g.State, description)}
	}
	body, err := s.blobs.Open(r.Context(), a.Key)
	if err != nil {
		return blobProblem(g.ID, description, a.Key, err)
	}
	defer body.Close()
	w.Header().Set("Cache-Control", "private, max-age=31536000, immutable")
	download := *a // SendFile takes the download's file extension from the key
	download.Key = strings.Replace(a.Key, gang.PiecesExtension, ".tar", 1)
	rest.SendFile(w, r, s.log, string(g.ID), &download, body)
	return nil
}

// videoGangProblem refuses the raw output of a video's gang. Moderation may not have checked it yet, or may have rejected it.
func videoGangProblem(id gang.ID, v video.ID) *rest.Problem {
	return &rest.Problem{Status: http.StatusNotFound, Code: client.CodeNoArtifact, Param: "id",
		Message: fmt.Sprintf("%s belongs to a video: download it from /v1/videos/%s/content", id, v)}
}

func blobProblem(id gang.ID, what, key string, err error) *rest.Problem {
	if errors.Is(err, fs.ErrNotExist) {
		return &rest.Problem{Status: http.StatusNotFound, Code: client.CodeNoArtifact, Param: "id",
			Message: fmt.Sprintf("the %s of %s is no longer in the blob store (key %s)", what, id, key)}
	}
	return &rest.Problem{Status: http.StatusBadGateway, Code: client.CodeBlobStore, Cause: err, RetryAfter: 1,
		Message: fmt.Sprintf("cannot read the %s of %s (key %s): the blob store is unavailable", what, id, key)}
}
