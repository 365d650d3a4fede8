package api

import (
	"errors"
	"net/http"
	"path"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/video"
)

// pushFromRun responds with 201 once the version exists, and until then with 202.
func (s *Server) pushFromRun(w http.ResponseWriter, r *http.Request) error {
	var body client.RunPushRequest
	if err := rest.ReadJSON(r, &body, `{"gang": ID, "path": PATH}`); err != nil {
		return err
	}
	id, err := gang.ParseID(body.Gang)
	if err != nil {
		return &rest.Problem{Status: http.StatusBadRequest, Code: client.CodeInvalidParameter, Param: "gang", Message: "gang must be the full ID of a gang"}
	}
	if _, isVideo := video.FromGangID(id); isVideo { // a push would bypass moderation
		return gang.RefuseField("gang", "%s belongs to a video", id)
	}
	g, err := s.queueFor(r).Gang(r.Context(), id)
	if err != nil {
		return err
	}
	push := catalog.RunPush{
		Name: r.PathValue("name"), Gang: &g.Record, Path: body.Path, Partial: body.Partial, Repair: body.Repair,
		Include: convertAll(body.Include, path.Clean), CheckpointErr: checkpointRefusal(g),
	}
	if g.Spec != nil {
		push.Source = g.Spec.Source
	}
	status := catalog.AwaitingUpload(id)
	uploadDelayed := g.AwaitsUpload && g.State.Terminal() && g.State != gang.Succeeded // the blob store cannot show that
	if !uploadDelayed {
		status, err = s.modelRegistry.models.PushFromRun(r.Context(), push)
	}
	if err != nil {
		return err
	}
	response := client.RunPush{Waiting: status.Waiting, Bytes: status.Bytes, TotalBytes: status.TotalBytes, Warnings: status.Warnings}
	if status.Version == nil {
		w.Header().Set("Retry-After", "1")
		rest.WriteJSON(w, http.StatusAccepted, response)
		return nil
	}
	response.Version = new(modelVersionView(*status.Version))
	rest.InfoOf(r).ChangedIDs = append(rest.InfoOf(r).ChangedIDs, status.Version.Digest)
	rest.WriteJSON(w, http.StatusCreated, response)
	return nil
}

// checkpointRefusal returns the registry's error for a push of the gang's checkpoint, or nil if it can be read.
func checkpointRefusal(g ganginfo.Status) error {
	err := checkListable(g, time.Now())
	if problem, isProblem := errors.AsType[*rest.Problem](err); isProblem {
		return gang.Refuse("%s", problem.Message)
	}
	return err
}

func versionRunView(run catalog.Run) *client.VersionRun {
	if run.Gang == "" {
		return nil
	}
	return &client.VersionRun{
		Gang: string(run.Gang), Tenant: run.Tenant, Path: run.Path, Commit: run.Commit, Modified: run.Modified, Saved: run.Saved, Partial: run.Partial,
	}
}

// redactRuns removes from a model what the caller could not read in the gangs themselves. A tenant sees only its own
// runs, and a viewer sees neither paths nor commits.
func redactRuns(caller auth.Token, m client.RegistryModel) client.RegistryModel {
	for i, v := range m.Versions {
		switch {
		case v.Run == nil:
		case caller.Role == auth.Viewer:
			m.Versions[i].Run = &client.VersionRun{Gang: v.Run.Gang, Tenant: v.Run.Tenant}
		case caller.Role == auth.Tenant && v.Run.Tenant != caller.Tenant:
			m.Versions[i].Run = nil
		}
	}
	return m
}
