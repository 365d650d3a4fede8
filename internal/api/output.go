package api

import (
	"context"
	"fmt"
	"net/http"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/video"
)

// Outputs finds the files that gangs wrote.
type Outputs interface {
	// List returns the files of one attempt, or the gang's whole output if attempt is 0.
	List(ctx context.Context, g *gang.Record, attempt int) (ganginfo.OutputListing, error)
	// ListPartial returns the files of an attempt that did not succeed. For 0, it takes the newest such attempt that has files.
	ListPartial(ctx context.Context, g *gang.Record, attempt int) (ganginfo.OutputListing, error)
}

func (s *Server) outputRoutes() []rest.Route {
	content := rest.Responses{200: anyFile, 206: anyFile, 304: nil, 416: nil}
	return []rest.Route{
		{Method: "GET", Path: "/v1/gangs/{id}/output", Serve: s.listOutput(Outputs.List), Access: rest.Tenants, ID: "listOutput",
			Summary:   "List what a gang wrote in all its attempts, or in one, however they ended",
			Responses: rest.Responses{200: client.OutputListing{}}, Params: "attempt", Errors: []int{400, 404}},
		{Method: "GET", Path: "/v1/gangs/{id}/output/content", Serve: s.getOutputPart, Access: rest.Tenants, Mode: rest.Stream, ID: "getOutputContent",
			Summary:   "Download a part of a gang's output",
			Responses: content, Params: "key Range", Errors: []int{400, 404}},
		{Method: "GET", Path: "/v1/gangs/{id}/partial-output", Serve: s.listOutput(Outputs.ListPartial), Access: rest.Tenants, ID: "listPartialOutput",
			Summary:   "List what a gang wrote in an attempt that did not succeed",
			Responses: rest.Responses{200: client.PartialOutput{}}, Params: "attempt", Errors: []int{400, 404}},
		{Method: "GET", Path: "/v1/gangs/{id}/partial-output/content", Serve: s.getOutputPart, Access: rest.Tenants, Mode: rest.Stream, ID: "getOutputPart",
			Summary:   "Download a part of a gang's partial output",
			Responses: content, Params: "key Range", Errors: []int{400, 404}},
	}
}

// outputLister is a method of Outputs.
type outputLister func(Outputs, context.Context, *gang.Record, int) (ganginfo.OutputListing, error)

func (s *Server) listOutput(list outputLister) func(http.ResponseWriter, *http.Request) error {
	return func(w http.ResponseWriter, r *http.Request) error {
		g, q, err := s.gangAndLogQuery(r, "attempt")
		if err != nil {
			return err
		}
		var listing ganginfo.OutputListing
		if _, ofVideo := video.FromGangID(g.ID); !ofVideo && s.outputs != nil {
			listing, err = list(s.outputs, r.Context(), &g.Record, q.Attempt)
		}
		if err != nil {
			return blobProblem(g.ID, "output", gang.ResultPrefix(g.ID), err)
		}
		if g.AwaitsUpload && g.State != gang.Succeeded { // an outage may have delayed an upload, which the blob store cannot show
			listing.UploadingUntil = max(listing.UploadingUntil, gang.Millis(time.Now().Add(time.Minute)))
		}
		rest.WriteJSON(w, http.StatusOK, client.OutputListing{
			Attempt: listing.Attempt, Attempts: listing.Attempts, Warnings: listing.Warnings, Incomplete: listing.Incomplete, UploadingUntil: listing.UploadingUntil,
			Parts: convertAll(listing.Parts, func(p gang.OutputPart) client.OutputPart { return client.OutputPart(p) }),
		})
		return nil
	}
}

func (s *Server) getOutputPart(w http.ResponseWriter, r *http.Request) error {
	a := &gang.Artifact{Key: r.URL.Query().Get("key"), ContentType: "application/octet-stream"}
	a.SHA256, _, _ = strings.Cut(path.Base(a.Key), ".")
	return s.sendArtifact(w, r, "output with this key", func(g ganginfo.Status) *gang.Artifact {
		if !a.IsOutputOf(g.ID) {
			return nil
		}
		return a
	})
}

// sendMemberOutput sends the output directory of the member that the query names.
func (s *Server) sendMemberOutput(w http.ResponseWriter, r *http.Request) error {
	member, err := strconv.Atoi(r.URL.Query().Get("member"))
	if err != nil || member < 0 {
		return &rest.Problem{Status: http.StatusBadRequest, Code: client.CodeInvalidParameter, Param: "member", Message: "member must be a non-negative integer"}
	}
	return s.sendArtifact(w, r, fmt.Sprintf("output of member %d", member), func(g ganginfo.Status) *gang.Artifact {
		for _, o := range g.Outputs {
			if o.Member == member {
				return o.Artifact(g.ID)
			}
		}
		return nil
	})
}

func outputView(o gang.Output) client.Output {
	return client.Output{Member: o.Member, SHA256: o.SHA256, Bytes: o.Bytes, Warning: o.Warning, Incomplete: o.Incomplete}
}
