package api

import (
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/gang"
)

const (
	uploadsPath = "/v1/uploads"
	// maxUploads limits the files that an agent spools to disk at once.
	maxUploads    = 16
	uploadTimeout = 5 * time.Minute
)

// Uploads stores files for gangs. An owner is a tenant, or empty for operators.
type Uploads interface {
	// Put stores a file. The error wraps gang.ErrUploadQuota if the owner may store no more today.
	Put(ctx context.Context, now time.Time, owner string, content io.Reader) (gang.Artifact, error)
	// Available returns the files that the owner's gangs can use, keyed by SHA-256.
	Available(ctx context.Context, now time.Time, owner string) (map[string]gang.Artifact, error)
	// Exists reports whether the file at a key is still stored.
	Exists(ctx context.Context, key string) (bool, error)
}

// createUpload stores an uploaded file. It needs only the blob store, so every agent serves it.
func (s *Server) createUpload(w http.ResponseWriter, r *http.Request) error {
	if r.ContentLength > gang.MaxFileBytes {
		return &http.MaxBytesError{Limit: gang.MaxFileBytes}
	}
	now := time.Now()
	_ = http.NewResponseController(w).SetReadDeadline(now.Add(uploadTimeout))
	_ = http.NewResponseController(w).SetWriteDeadline(now.Add(uploadTimeout + writeTimeout))
	ctx, cancel := context.WithTimeout(r.Context(), uploadTimeout)
	defer cancel()
	body := &uploadBody{Reader: r.Body}
	a, err := s.uploads.Put(ctx, now, rest.InfoOf(r).Caller.Tenant, body)
	switch {
	case body.err != nil:
		return asBadRequest(body.err)
	case errors.Is(err, gang.ErrUploadQuota):
		return &rest.Problem{Status: http.StatusTooManyRequests, Code: client.CodeUploadQuota, Message: err.Error()}
	case err != nil:
		return storeProblem("store upload", err)
	}
	out := client.Upload{ID: "sha256:" + a.SHA256, Bytes: a.Bytes}
	rest.InfoOf(r).ChangedIDs = append(rest.InfoOf(r).ChangedIDs, out.ID)
	rest.WriteJSON(w, http.StatusCreated, out)
	return nil
}

func (s *Server) listUploads(w http.ResponseWriter, r *http.Request) error {
	unexpired, err := s.uploads.Available(r.Context(), time.Now().Add(24*time.Hour), rest.InfoOf(r).Caller.Tenant)
	if err != nil {
		return storeProblem("list uploads", err)
	}
	out := client.Uploads{Uploads: []client.Upload{}}
	for _, sum := range slices.Sorted(maps.Keys(unexpired)) {
		out.Uploads = append(out.Uploads, client.Upload{ID: "sha256:" + sum, Bytes: unexpired[sum].Bytes})
	}
	rest.WriteJSON(w, http.StatusOK, out)
	return nil
}

// uploadBody records errors from reading the request, to distinguish them from the blob store's.
type uploadBody struct {
	io.Reader
	err error
}

// Read implements io.Reader.
func (b *uploadBody) Read(p []byte) (int, error) {
	n, err := b.Reader.Read(p)
	if err != io.EOF {
		b.err = err
	}
	return n, err
}

// bindUploads replaces each digest in the gangs' files and projects with the matching upload of one of the owners. A
// file that already has a blob store key keeps it while it is stored. Only a rerun has such files, from its original
// gang.
func (s *Server) bindUploads(r *http.Request, specs []gang.Spec, owners []string) (err error) {
	available := sync.OnceValues(func() (map[string]gang.Artifact, error) {
		all := make(map[string]gang.Artifact)
		for _, owner := range slices.Compact(owners) {
			uploads, err := s.uploads.Available(r.Context(), time.Now(), owner)
			if err != nil {
				return nil, err
			}
			maps.Copy(all, uploads)
		}
		return all, nil
	})
	for _, spec := range specs {
		if spec.Overrides == nil {
			continue
		}
		bind := func(a gang.Artifact, field, name string) (gang.Artifact, error) {
			if a.Key != "" {
				exists, err := s.uploads.Exists(r.Context(), a.Key)
				if err != nil {
					return a, storeProblem("find an upload", err)
				}
				if exists {
					return a, nil
				}
			}
			uploads, err := available()
			if err != nil {
				return a, storeProblem("list uploads", err)
			}
			if stored, found := uploads[a.SHA256]; found {
				return stored, nil
			}
			return a, gang.NameRefused(spec.Name, gang.RefuseField(field, "the upload for %q is unknown or has expired: upload it again", name))
		}
		files := spec.Overrides.Files
		project := spec.Overrides.Project
		for _, name := range slices.Sorted(maps.Keys(files)) {
			files[name], err = bind(files[name], gang.OverrideFiles, name)
			if err != nil {
				return err
			}
		}
		for i, part := range project {
			project[i], err = bind(part, gang.FieldProject, "sha256:"+part.SHA256)
			if err != nil {
				return err
			}
		}
	}
	return nil
}
