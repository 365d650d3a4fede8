package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/fleet/weights"
)

const (
	registryPath = "/v1/registry/"
	// maxPieceUploads bounds the pieces that an agent holds in memory.
	maxPieceUploads = 32
)

// ModelRegistry stores versions of models and images. Its errors are those of package catalog.
// A version is a digest or a prefix of one.
type ModelRegistry interface {
	PieceSize(ctx context.Context, sum string) (int64, error)
	PutPiece(ctx context.Context, sum string, data []byte) error
	Publish(ctx context.Context, name, source string, files []weights.File) (catalog.Version, error)
	List(ctx context.Context) ([]catalog.Model, error)
	Status(ctx context.Context, name string) (catalog.Status, error)
	Prefetch(ctx context.Context, name, version string, nodes []string, count int) error
	Remove(ctx context.Context, name, version string) error
	StartRollout(ctx context.Context, name string, rollout catalog.Rollout) error
	Promote(ctx context.Context, name, version string) error
	RollBack(ctx context.Context, name string) error
	Pull(ctx context.Context, image string) error
}

type registryAPI struct{ models ModelRegistry }

func (s *Server) registryRoutes(add func(func(route) http.HandlerFunc, ...route)) {
	a := s.modelRegistry
	add(s.quick,
		route{"GET", "/v1/registry/models", a.list, readers},
		route{"GET", "/v1/registry/models/{name}", a.status, viewers},
		route{"DELETE", "/v1/registry/models/{name}", a.remove, operators},
		route{"POST", "/v1/registry/models/{name}/versions", a.publish, operators},
		route{"DELETE", "/v1/registry/models/{name}/versions/{version}", a.remove, operators},
		route{"POST", "/v1/registry/models/{name}/prefetch", a.prefetch, operators},
		route{"PUT", "/v1/registry/models/{name}/rollout", a.rollOut, operators},
		route{"POST", "/v1/registry/models/{name}/promote", a.promote, operators},
		route{"POST", "/v1/registry/models/{name}/rollback", a.rollBack, operators},
		route{"POST", "/v1/registry/images", a.pull, operators},
	)
	add(s.own,
		route{"GET", "/v1/registry/pieces/{sha256}", a.piece, operators},
		route{"PUT", "/v1/registry/pieces/{sha256}", limitConcurrency(maxPieceUploads, a.putPiece), operators},
	)
}

// registryProblem returns nil for errors that are not the registry's.
func registryProblem(err error) *problem {
	switch {
	case errors.Is(err, catalog.ErrNotFound):
		return &problem{status: http.StatusNotFound, code: client.CodeNotFound, message: err.Error()}
	case errors.Is(err, catalog.ErrInUse):
		return &problem{status: http.StatusConflict, code: client.CodeInUse, message: err.Error()}
	case errors.Is(err, catalog.ErrMissingPiece):
		return &problem{status: http.StatusConflict, code: client.CodeMissingPiece, message: err.Error()}
	case errors.Is(err, catalog.ErrConverting):
		return &problem{status: http.StatusServiceUnavailable, code: client.CodeConverting, message: err.Error(), retryAfter: 1}
	case errors.Is(err, catalog.ErrStore):
		return storeProblem("access model files", err)
	}
	return nil
}

func (a registryAPI) piece(w http.ResponseWriter, r *http.Request) error {
	size, err := a.models.PieceSize(r.Context(), r.PathValue("sha256"))
	if err == nil {
		writeJSON(w, http.StatusOK, client.Piece{Bytes: size})
	}
	return err
}

func (a registryAPI) putPiece(w http.ResponseWriter, r *http.Request) error {
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(uploadTimeout))
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(uploadTimeout + writeTimeout))
	data, err := io.ReadAll(http.MaxBytesReader(w, r.Body, weights.PieceBytes))
	if err != nil {
		return asBadRequest(err)
	}
	if err = a.models.PutPiece(r.Context(), r.PathValue("sha256"), data); err == nil {
		writeJSON(w, http.StatusOK, client.Piece{Bytes: int64(len(data))})
	}
	return err
}

func (a registryAPI) publish(w http.ResponseWriter, r *http.Request) error {
	var body client.Manifest
	if err := readJSON(r, &body, `{"files": [{"path": PATH, "bytes": N, "pieces": [SHA256]}]}`); err != nil {
		return err
	}
	files := viewAll(body.Files, func(f client.ManifestFile) weights.File { return weights.File(f) })
	v, err := a.models.Publish(r.Context(), r.PathValue("name"), body.Source, files)
	if err != nil {
		return err
	}
	visitOf(r).touched = append(visitOf(r).touched, v.Digest)
	writeJSON(w, http.StatusCreated, modelVersionView(v))
	return nil
}

func (a registryAPI) list(w http.ResponseWriter, r *http.Request) error {
	models, err := a.models.List(r.Context())
	models = slices.DeleteFunc(models, func(m catalog.Model) bool { return hiddenFrom(visitOf(r).who, m) })
	if err == nil {
		writeJSON(w, http.StatusOK, client.Registry{Models: append([]client.RegistryModel{}, viewAll(models, registryModelView)...)})
	}
	return err
}

// hiddenFrom reports whether m is a tenant's image, and the caller neither that tenant nor an operator.
func hiddenFrom(who auth.Token, m catalog.Model) bool {
	return m.Owner() != "" && (who.Role == auth.Viewer || who.Role == auth.Tenant && who.Tenant != m.Owner())
}

func (a registryAPI) status(w http.ResponseWriter, r *http.Request) error {
	if name := r.PathValue("name"); hiddenFrom(visitOf(r).who, catalog.Model{Name: name}) {
		return fmt.Errorf("model %.300q is %w", name, catalog.ErrNotFound)
	}
	status, err := a.models.Status(r.Context(), r.PathValue("name"))
	if err == nil {
		writeJSON(w, http.StatusOK, registryStatusView(status))
	}
	return err
}

// changed responds to a change with the model's status.
func (a registryAPI) changed(w http.ResponseWriter, r *http.Request, err error) error {
	if err != nil {
		return err
	}
	if err := a.status(w, r); err != nil {
		// A 503 would make the client repeat the change, and so roll back twice.
		return &problem{status: http.StatusBadGateway, code: client.CodeNotLeading, cause: err, message: "the change was applied, but the model's status is unavailable"}
	}
	return nil
}

func (a registryAPI) remove(w http.ResponseWriter, r *http.Request) error {
	if err := a.models.Remove(r.Context(), r.PathValue("name"), r.PathValue("version")); err != nil {
		return err
	}
	return a.list(w, r)
}

func (a registryAPI) prefetch(w http.ResponseWriter, r *http.Request) error {
	var body client.PrefetchRequest
	if err := readJSON(r, &body, `an object with optional "version", and "nodes" or "count"`); err != nil {
		return err
	}
	return a.changed(w, r, a.models.Prefetch(r.Context(), r.PathValue("name"), body.Version, body.Nodes, body.Count))
}

func (a registryAPI) rollOut(w http.ResponseWriter, r *http.Request) error {
	var body client.RolloutRequest
	if err := readJSON(r, &body, `{"version": DIGEST, "percent": N}`); err != nil {
		return err
	}
	return a.changed(w, r, a.models.StartRollout(r.Context(), r.PathValue("name"), catalog.Rollout{
		Digest: body.Version, Percent: body.Percent, Nodes: body.Nodes,
		Warm: catalog.Lanes{Count: body.WarmLanes, Template: body.Template, GPUs: body.LaneGPUs},
	}))
}

func (a registryAPI) promote(w http.ResponseWriter, r *http.Request) error {
	var body client.PromoteRequest
	if err := readJSON(r, &body, `{} or {"version": DIGEST}`); err != nil {
		return err
	}
	return a.changed(w, r, a.models.Promote(r.Context(), r.PathValue("name"), body.Version))
}

func (a registryAPI) rollBack(w http.ResponseWriter, r *http.Request) error {
	return a.changed(w, r, a.models.RollBack(r.Context(), r.PathValue("name")))
}

func (a registryAPI) pull(w http.ResponseWriter, r *http.Request) error {
	var body client.PullRequest
	if err := readJSON(r, &body, `{"image": REFERENCE}`); err != nil {
		return err
	}
	r.SetPathValue("name", catalog.ImagePrefix+body.Image)
	return a.changed(w, r, a.models.Pull(r.Context(), body.Image))
}
