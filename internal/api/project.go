package api

import (
	"maps"
	"net/http"
	"slices"

	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

func (s *Server) projectRoutes() []rest.Route {
	return []rest.Route{
		{Method: "GET", Path: "/v1/gangs/{id}/project/content", Serve: s.getProjectContent, Access: rest.Tenants, Mode: rest.Stream, ID: "getProjectContent",
			Summary:   "Download one of the files, or a part of the project, that a gang's spec.overrides lists",
			Responses: rest.Responses{200: anyFile, 206: anyFile, 304: nil, 416: nil}, Params: "key Range", Errors: []int{400, 404}},
	}
}

// getProjectContent sends an upload, but only if the gang's own specification names it.
func (s *Server) getProjectContent(w http.ResponseWriter, r *http.Request) error {
	key := r.URL.Query().Get("key")
	return s.sendArtifact(w, r, "upload with this key", func(g ganginfo.Status) *gang.Artifact {
		if g.Spec == nil || g.Spec.Overrides == nil {
			return nil
		}
		o := g.Spec.Overrides
		for _, upload := range slices.AppendSeq(slices.Clone(o.Project), maps.Values(o.Files)) {
			if upload.Key == key {
				upload.ContentType = "application/octet-stream" // a browser must not run a tenant's page
				return &upload
			}
		}
		return nil
	})
}
