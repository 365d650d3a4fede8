package api

import (
	"context"
	"net/http"
	"path"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

// PartialOutputs finds the output of attempts that did not succeed.
type PartialOutputs interface {
	// List takes 0 for the newest attempt that has any.
	List(ctx context.Context, g *gang.Record, attempt int) (gang.PartialOutput, error)
}

// partialOutputRoutes are apart from the artifact's, so that no client takes partial output for a result.
func (s *Server) partialOutputRoutes() []rest.Route {
	return []rest.Route{
		{Method: "GET", Path: "/v1/gangs/{id}/partial-output", Serve: s.listPartialOutput, Access: rest.Tenants, ID: "listPartialOutput",
			Summary:   "List what a gang wrote in an attempt that did not succeed",
			Responses: rest.Responses{200: client.PartialOutput{}}, Params: "attempt", Errors: []int{400, 404}},
		{Method: "GET", Path: "/v1/gangs/{id}/partial-output/content", Serve: s.outputPart, Access: rest.Tenants, Mode: rest.Stream, ID: "getOutputPart",
			Summary:   "Download a part of a gang's partial output",
			Responses: rest.Responses{200: anyFile, 206: anyFile, 304: nil, 416: nil}, Params: "key Range", Errors: []int{400, 404}},
	}
}

func (s *Server) listPartialOutput(w http.ResponseWriter, r *http.Request) error {
	g, q, err := s.gangQuery(r, "attempt")
	if err != nil {
		return err
	}
	var p gang.PartialOutput
	if _, makes := video.OfGang(g.ID); !makes && s.partial != nil {
		if p, err = s.partial.List(r.Context(), &g.Record, q.Attempt); err != nil {
			return blobProblem(g.ID, "partial output", gang.ResultPrefix(g.ID), err)
		}
	}
	rest.WriteJSON(w, http.StatusOK, client.PartialOutput{
		Attempt: p.Attempt, Attempts: p.Attempts, Warnings: p.Warnings, UploadingUntil: p.UploadingUntil,
		Parts: viewAll(p.Parts, func(p gang.OutputPart) client.OutputPart { return client.OutputPart(p) }),
	})
	return nil
}

func (s *Server) outputPart(w http.ResponseWriter, r *http.Request) error {
	a := &gang.Artifact{Key: r.URL.Query().Get("key"), ContentType: "application/octet-stream"}
	a.SHA256, _, _ = strings.Cut(path.Base(a.Key), ".")
	return s.object(w, r, "output with this key", func(g gang.Status) *gang.Artifact {
		if !a.IsResultOf(g.ID) && !a.IsPartOf(g.ID) {
			return nil
		}
		return a
	})
}
