package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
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
	PushFromRun(ctx context.Context, push catalog.RunPush) (catalog.RunPushStatus, error)
	List(ctx context.Context) ([]catalog.Model, error)
	Status(ctx context.Context, name string) (catalog.Status, error)
	Compare(ctx context.Context, m catalog.Model) (*catalog.Comparison, error)
	Prefetch(ctx context.Context, name, version string, nodes []string, count int) error
	Remove(ctx context.Context, name, version string) error
	StartRollout(ctx context.Context, name string, rollout catalog.Rollout) error
	Promote(ctx context.Context, name, version string) error
	RollBack(ctx context.Context, name string) error
	Pull(ctx context.Context, image string) error
	Imports() []catalog.Import
}

type registryAPI struct{ models ModelRegistry }

func (s *Server) registryRoutes() []rest.Route {
	a := s.modelRegistry
	return []rest.Route{
		{Method: "GET", Path: "/v1/registry/models", Serve: a.list, Access: rest.ViewersAndTenants, ID: "listRegistry",
			Summary:   "List pushed models and imported images",
			Responses: rest.Responses{200: client.Registry{}}},
		{Method: "GET", Path: "/v1/registry/models/{name}", Serve: a.getStatus, Access: rest.Viewers, ID: "getRegistryModel",
			Summary:   "Get a model's versions, downloads and rollout",
			Responses: rest.Responses{200: client.RegistryModel{}}, Errors: []int{404, 422}},
		{Method: "DELETE", Path: "/v1/registry/models/{name}", Serve: a.remove, Access: rest.Operators, ID: "removeModel",
			Summary:   "Remove a model with all its versions",
			Responses: rest.Responses{200: client.Registry{}}, Errors: []int{404, 409, 422}},
		{Method: "POST", Path: "/v1/registry/models/{name}/versions", Serve: a.publish, Access: rest.Operators, ID: "publishVersion",
			Summary: "Create a version from uploaded pieces",
			Request: client.Manifest{}, Responses: rest.Responses{201: client.ModelVersion{}}, Errors: []int{400, 409, 422}},
		{Method: "POST", Path: "/v1/registry/models/{name}/push", Serve: s.pushFromRun, Access: rest.Operators, ID: "pushFromRun",
			Summary: "Create a version from a gang's output or checkpoint; repeat while the status is 202",
			Request: client.RunPushRequest{}, Responses: rest.Responses{201: client.RunPush{}, 202: client.RunPush{}}, Errors: []int{400, 404, 422}},
		{Method: "DELETE", Path: "/v1/registry/models/{name}/versions/{version}", Serve: a.remove, Access: rest.Operators, ID: "removeVersion",
			Summary:   "Remove a version that is not in use",
			Responses: rest.Responses{200: client.Registry{}}, Errors: []int{404, 409, 422}},
		{Method: "POST", Path: "/v1/registry/models/{name}/prefetch", Serve: a.prefetch, Access: rest.Operators, ID: "prefetchModel",
			Summary: "Download a version to nodes",
			Request: client.PrefetchRequest{}, Responses: rest.Responses{200: client.RegistryModel{}}, Errors: []int{400, 404, 422}},
		{Method: "PUT", Path: "/v1/registry/models/{name}/rollout", Serve: a.rollOut, Access: rest.Operators, ID: "rollOutModel",
			Summary: "Start or adjust a rollout",
			Request: client.RolloutRequest{}, Responses: rest.Responses{200: client.RegistryModel{}}, Errors: []int{400, 404, 422}},
		{Method: "POST", Path: "/v1/registry/models/{name}/promote", Serve: a.promote, Access: rest.Operators, ID: "promoteModel",
			Summary: "Make a version current",
			Request: client.PromoteRequest{}, Responses: rest.Responses{200: client.RegistryModel{}}, Errors: []int{400, 404, 422}},
		{Method: "POST", Path: "/v1/registry/models/{name}/rollback", Serve: a.rollBack, Access: rest.Operators, ID: "rollBackModel",
			Summary:   "End a rollout, or undo the last promotion",
			Responses: rest.Responses{200: client.RegistryModel{}}, Errors: []int{404, 422}},
		{Method: "POST", Path: "/v1/registry/images", Serve: a.pull, Access: rest.Operators, ID: "pullImage",
			Summary: "Import a container image; repeat while the error code is converting",
			Request: client.PullRequest{}, Responses: rest.Responses{200: client.RegistryModel{}}, Errors: []int{400, 422}},
		{Method: "GET", Path: "/v1/registry/pieces/{sha256}", Serve: a.getPiece, Access: rest.Operators, Mode: rest.Local, ID: "getPiece",
			Summary:   "Get the size of a stored piece",
			Responses: rest.Responses{200: client.Piece{}}, Errors: []int{404}},
		{Method: "PUT", Path: "/v1/registry/pieces/{sha256}", Serve: limitConcurrency(maxPieceUploads, a.putPiece), Access: rest.Operators, Mode: rest.Local, ID: "putPiece",
			Summary: "Upload a piece of up to 4 MiB",
			Request: rest.File{"application/octet-stream"}, Responses: rest.Responses{200: client.Piece{}}, Errors: []int{400, 413, 422}},
	}
}

// registryProblem returns the response to an error of the model registry, or nil for any other error.
func registryProblem(err error) *rest.Problem {
	var progress catalog.Import
	switch {
	case errors.Is(err, catalog.ErrNotFound):
		return &rest.Problem{Status: http.StatusNotFound, Code: client.CodeNotFound, Message: err.Error()}
	case errors.Is(err, catalog.ErrInUse):
		return &rest.Problem{Status: http.StatusConflict, Code: client.CodeInUse, Message: err.Error()}
	case errors.Is(err, catalog.ErrMissingPiece):
		return &rest.Problem{Status: http.StatusConflict, Code: client.CodeMissingPiece, Message: err.Error()}
	case errors.As(err, &progress):
		return &rest.Problem{Status: http.StatusServiceUnavailable, Code: client.CodeConverting, Message: err.Error(), Import: new(client.ImageImport(progress)), RetryAfter: 1}
	case errors.Is(err, catalog.ErrStore):
		return storeProblem("access model files", err)
	}
	return nil
}

func (a registryAPI) getPiece(w http.ResponseWriter, r *http.Request) error {
	size, err := a.models.PieceSize(r.Context(), r.PathValue("sha256"))
	if err == nil {
		rest.WriteJSON(w, http.StatusOK, client.Piece{Bytes: size})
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
	err = a.models.PutPiece(r.Context(), r.PathValue("sha256"), data)
	if err == nil {
		rest.WriteJSON(w, http.StatusOK, client.Piece{Bytes: int64(len(data))})
	}
	return err
}

func (a registryAPI) publish(w http.ResponseWriter, r *http.Request) error {
	var body client.Manifest
	if err := rest.ReadJSON(r, &body, `{"files": [{"path": PATH, "bytes": N, "pieces": [SHA256]}]}`); err != nil {
		return err
	}
	files := convertAll(body.Files, func(f client.ManifestFile) weights.File {
		return weights.File{Path: f.Path, Bytes: f.Bytes, Pieces: f.Pieces}
	})
	v, err := a.models.Publish(r.Context(), r.PathValue("name"), body.Source, files)
	if err != nil {
		return err
	}
	rest.InfoOf(r).ChangedIDs = append(rest.InfoOf(r).ChangedIDs, v.Digest)
	rest.WriteJSON(w, http.StatusCreated, modelVersionView(v))
	return nil
}

func (a registryAPI) list(w http.ResponseWriter, r *http.Request) error {
	models, err := a.models.List(r.Context())
	if err != nil {
		return err
	}
	caller := rest.InfoOf(r).Caller
	views := []client.RegistryModel{}
	for _, m := range models {
		if isHiddenFrom(caller, m) {
			continue
		}
		view, err := a.listEntry(r.Context(), caller, m)
		if err != nil {
			return err
		}
		views = append(views, redactRuns(caller, view))
	}
	rest.WriteJSON(w, http.StatusOK, client.Registry{Models: views, Imports: a.visibleImports(r)})
	return nil
}

// listEntry returns what the caller may see of a model. A rollout's results and the reason for its halt describe the
// requests of all tenants, so a tenant gets neither.
func (a registryAPI) listEntry(ctx context.Context, caller auth.Token, m catalog.Model) (client.RegistryModel, error) {
	if caller.Role == auth.Tenant {
		m.Rollout.Reason = ""
		return registryModelView(m), nil
	}
	view := registryModelView(m)
	err := a.addResults(ctx, &view, m)
	return view, err
}

// visibleImports returns the image imports that the caller may see.
func (a registryAPI) visibleImports(r *http.Request) (visible []client.ImageImport) {
	for _, i := range a.models.Imports() {
		if !isHiddenFrom(rest.InfoOf(r).Caller, catalog.Model{Name: i.Name}) {
			visible = append(visible, client.ImageImport(i))
		}
	}
	return visible
}

// isHiddenFrom reports whether m is a tenant's image that the caller may not see. Only that tenant and operators may see it.
func isHiddenFrom(caller auth.Token, m catalog.Model) bool {
	return m.Owner() != "" && (caller.Role == auth.Viewer || caller.Role == auth.Tenant && caller.Tenant != m.Owner())
}

func (a registryAPI) getStatus(w http.ResponseWriter, r *http.Request) error {
	if name := r.PathValue("name"); isHiddenFrom(rest.InfoOf(r).Caller, catalog.Model{Name: name}) {
		return fmt.Errorf("model %.300q is %w", name, catalog.ErrNotFound)
	}
	status, err := a.models.Status(r.Context(), r.PathValue("name"))
	if err != nil {
		return err
	}
	view := registryStatusView(status)
	if err := a.addResults(r.Context(), &view, status.Model); err != nil {
		return err
	}
	rest.WriteJSON(w, http.StatusOK, redactRuns(rest.InfoOf(r).Caller, view))
	return nil
}

// respondWithStatus responds to a change of a model. It returns err if the change failed, and otherwise sends the
// model's status.
func (a registryAPI) respondWithStatus(w http.ResponseWriter, r *http.Request, err error) error {
	if err != nil {
		return err
	}
	if err := a.getStatus(w, r); err != nil {
		// A 503 would make the client repeat the change, and so roll back twice.
		return &rest.Problem{Status: http.StatusBadGateway, Code: client.CodeNotLeading, Cause: err, Message: "the change was applied, but the model's status is unavailable"}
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
	if err := rest.ReadJSON(r, &body, `an object with optional "version", and "nodes" or "count"`); err != nil {
		return err
	}
	return a.respondWithStatus(w, r, a.models.Prefetch(r.Context(), r.PathValue("name"), body.Version, body.Nodes, body.Count))
}

func (a registryAPI) rollOut(w http.ResponseWriter, r *http.Request) error {
	var body client.RolloutRequest
	if err := rest.ReadJSON(r, &body, `{"version": DIGEST, "percent": N}`); err != nil {
		return err
	}
	return a.respondWithStatus(w, r, a.models.StartRollout(r.Context(), r.PathValue("name"), catalog.Rollout{
		Digest: body.Version, Percent: body.Percent, Nodes: body.Nodes,
		Warm: catalog.Lanes{Count: body.WarmLanes, Template: body.Template, GPUs: body.LaneGPUs},
	}))
}

func (a registryAPI) promote(w http.ResponseWriter, r *http.Request) error {
	var body client.PromoteRequest
	if err := rest.ReadJSON(r, &body, `{} or {"version": DIGEST}`); err != nil {
		return err
	}
	return a.respondWithStatus(w, r, a.models.Promote(r.Context(), r.PathValue("name"), body.Version))
}

func (a registryAPI) rollBack(w http.ResponseWriter, r *http.Request) error {
	return a.respondWithStatus(w, r, a.models.RollBack(r.Context(), r.PathValue("name")))
}

func (a registryAPI) pull(w http.ResponseWriter, r *http.Request) error {
	var body client.PullRequest
	if err := rest.ReadJSON(r, &body, `{"image": REFERENCE}`); err != nil {
		return err
	}
	r.SetPathValue("name", catalog.ImagePrefix+body.Image)
	return a.respondWithStatus(w, r, a.models.Pull(r.Context(), body.Image))
}
