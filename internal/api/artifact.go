package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"mime"
	"net/http"
	"path"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

func (s *Server) artifact(w http.ResponseWriter, r *http.Request) error {
	if r.URL.Query().Has("member") {
		return s.memberOutput(w, r)
	}
	return s.object(w, r, "artifact", func(g gang.Status) *gang.Artifact { return g.Artifact })
}

func (s *Server) thumbnail(w http.ResponseWriter, r *http.Request) error {
	return s.object(w, r, "thumbnail", func(g gang.Status) *gang.Artifact { return g.Thumbnail })
}

// object sends what a gang's record names.
func (s *Server) object(w http.ResponseWriter, r *http.Request, what string, of func(gang.Status) *gang.Artifact) error {
	g, err := s.gang(r)
	if err != nil {
		return err
	}
	if v, makes := video.OfGang(g.ID); makes { // also where its specification is lost
		// Nobody has looked at it yet, or it was found to be what nobody is to see.
		return &problem{status: http.StatusNotFound, code: client.CodeNoArtifact, param: "id",
			message: fmt.Sprintf("%s belongs to a video: download it from /v1/videos/%s/content", g.ID, v)}
	}
	a := of(g)
	if a == nil {
		return &problem{status: http.StatusNotFound, code: client.CodeNoArtifact, param: "id",
			message: fmt.Sprintf("%s (%s) has no %s", g.ID, g.State, what)}
	}
	body, err := s.blobs.Open(r.Context(), a.Key)
	if err != nil {
		return blobProblem(g.ID, what, a.Key, err)
	}
	defer body.Close()
	w.Header().Set("Cache-Control", "private, max-age=31536000, immutable")
	s.sendFile(w, r, string(g.ID), a, body)
	return nil
}

// sendFile sends a file, or the part of it that is asked for. Its checksum never changes, and so it
// serves as the entity tag.
func (s *Server) sendFile(w http.ResponseWriter, r *http.Request, name string, a *gang.Artifact, body io.ReadSeeker) {
	h := w.Header()
	h.Set("ETag", `"`+a.SHA256+`"`)
	if a.ContentType != "" { // else it is told from the content
		h.Set("Content-Type", a.ContentType)
	}
	h.Set("Content-Disposition", mime.FormatMediaType("inline", map[string]string{"filename": name + path.Ext(a.Key)}))
	if strings.Contains(r.Header.Get("Range"), ",") {
		r.Header.Del("Range") // each part would be a request to the blob store; players ask for one
	}
	content := whileAllowed{ReadSeeker: body, ctx: r.Context()}
	http.ServeContent(w, r, "", time.Time{}, &content)
	if content.err != nil {
		s.log.Warn("download interrupted", "id", name, "key", a.Key, "error", content.err)
		panic(http.ErrAbortHandler) // the only way to tell a client that has its header
	}
}

// whileAllowed is read until the request's context ends, and so the token that it came with.
type whileAllowed struct {
	io.ReadSeeker
	ctx context.Context
	err error // why it was not read on
}

// Read implements io.Reader.
func (w *whileAllowed) Read(p []byte) (n int, err error) {
	if err = context.Cause(w.ctx); err == nil {
		n, err = w.ReadSeeker.Read(p)
	}
	if err != nil && err != io.EOF {
		w.err = err
	}
	return n, err
}

func blobProblem(id gang.ID, what, key string, err error) *problem {
	if errors.Is(err, fs.ErrNotExist) {
		return &problem{status: http.StatusNotFound, code: client.CodeNoArtifact, param: "id",
			message: fmt.Sprintf("the %s of %s is no longer in the blob store (key %s)", what, id, key)}
	}
	return &problem{status: http.StatusBadGateway, code: client.CodeBlobStore, cause: err, retryAfter: 1,
		message: fmt.Sprintf("cannot read the %s of %s from the blob store (key %s)", what, id, key)}
}
