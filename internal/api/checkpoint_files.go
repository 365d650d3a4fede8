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
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/video"
)

// maxCheckpointLists limits the concurrent requests for a checkpoint's file list, because each list is held in memory.
const maxCheckpointLists = 4

// Checkpoints reads directory checkpoints. Its errors wrap gang.ErrNotDownloadable unless the blob store has failed.
type Checkpoints interface {
	// List returns the entries of the gang's newest checkpoint.
	List(ctx context.Context, g *gang.Record) (files []client.CheckpointFile, perRank bool, err error)
	// Open refuses a key that does not belong to the gang.
	Open(ctx context.Context, g *gang.Record, key string) (body io.ReadSeekCloser, sha256 string, err error)
}

func (s *Server) checkpointRoutes() []rest.Route {
	return []rest.Route{
		{Method: "GET", Path: "/v1/gangs/{id}/checkpoint", Serve: limitConcurrency(maxCheckpointLists, s.listCheckpoint), Access: rest.Tenants, ID: "listCheckpointFiles",
			Summary:   "List the files of a gang's newest directory checkpoint",
			Responses: rest.Responses{200: client.CheckpointFiles{}}, Errors: []int{400, 404}},
		{Method: "GET", Path: "/v1/gangs/{id}/checkpoint/content", Serve: s.getCheckpointFile, Access: rest.Tenants, Mode: rest.Stream, ID: "getCheckpointFile",
			Summary:   "Download a file of a gang's checkpoint",
			Responses: rest.Responses{200: anyFile, 206: anyFile, 304: nil, 416: nil}, Params: "key Range", Errors: []int{400, 404}},
	}
}

func (s *Server) listCheckpoint(w http.ResponseWriter, r *http.Request) error {
	g, err := s.requestedGang(r)
	if err != nil {
		return err
	}
	if err := checkListable(g, time.Now()); err != nil {
		return err
	}
	files, perRank, err := s.checkpoints.List(r.Context(), &g.Record)
	if err != nil {
		return checkpointProblem(g.ID, err)
	}
	rest.WriteJSON(w, http.StatusOK, client.CheckpointFiles{
		Checkpoint: savedView(g.Checkpoints()[0]), PerRank: perRank,
		Files: convertAll(files, func(f client.CheckpointFile) client.CheckpointFile { return client.CheckpointFile(f) }),
	})
	return nil
}

func (s *Server) getCheckpointFile(w http.ResponseWriter, r *http.Request) error {
	g, err := s.requestedGang(r)
	if err != nil {
		return err
	}
	if err := checkDownloadable(g, time.Now()); err != nil {
		return err
	}
	key := r.URL.Query().Get("key")
	body, sum, err := s.checkpoints.Open(r.Context(), &g.Record, key)
	if err != nil {
		return checkpointProblem(g.ID, err)
	}
	defer body.Close()
	rest.SendFile(w, r, s.log, string(g.ID), &gang.Artifact{Key: key, SHA256: sum, ContentType: "application/octet-stream"}, body)
	return nil
}

// checkListable returns the reason why the gang's newest checkpoint cannot be listed, or nil.
func checkListable(g ganginfo.Status, now time.Time) error {
	// The record of a stopped gang may not list its last checkpoint yet. Refuse the request rather than serve an older one.
	if err := g.CheckNewestKnown(); err != nil && (g.State != gang.Running || len(g.Checkpoints()) == 0 && len(g.Local) > 0) {
		return err
	}
	return checkDownloadable(g, now)
}

func checkDownloadable(g ganginfo.Status, now time.Time) error {
	isVideoGang := func(id gang.ID) bool { _, ok := video.FromGangID(id); return ok }
	var why string
	switch {
	case isVideoGang(g.ID) || slices.ContainsFunc(g.Saved, func(s gang.Saved) bool { return isVideoGang(s.FromGang) }):
		why = "it belongs to a video" // a download would bypass moderation
	case g.CheckpointsExpired(now):
		why = "it has expired (retain)"
	case len(g.Checkpoints()) == 0 && len(g.PartialAttempts()) > 0:
		why = "the gang has none; " + gang.UnsavedHint
	case len(g.Checkpoints()) == 0:
		why = "the gang has none"
	default:
		return nil
	}
	return checkpointProblem(g.ID, fmt.Errorf("%w: %s", gang.ErrNotDownloadable, why))
}

func checkpointProblem(id gang.ID, err error) error {
	if errors.Is(err, gang.ErrNotDownloadable) {
		return &rest.Problem{Status: http.StatusNotFound, Code: client.CodeNoArtifact, Param: "id", Message: fmt.Sprintf("%s: %v", id, err)}
	}
	return &rest.Problem{Status: http.StatusBadGateway, Code: client.CodeBlobStore, Cause: err, RetryAfter: 1,
		Message: fmt.Sprintf("cannot read the checkpoint of %s: the blob store is unavailable", id)}
}
