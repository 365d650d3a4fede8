package api

import (
	"context"
	"net/http"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/video"
)

// Arrays reads and changes whole gang arrays.
type Arrays interface {
	// Array returns at least one element, or an error. Unless tenant is empty, the error for
	// another tenant's array wraps gang.ErrNotFound.
	Array(ctx context.Context, id gang.ID, tenant string) ([]ganginfo.Status, error)
	ChangeArray(ctx context.Context, id gang.ID, action gang.ArrayAction, by gang.Actor) error
}

func (s *Server) arrayRoutes() []rest.Route {
	return []rest.Route{
		{Method: "GET", Path: "/v1/arrays/{id}", Serve: s.getArray, Access: rest.ViewersAndTenants, ID: "getArray",
			Summary:   "Get a gang array with its elements",
			Responses: rest.Responses{200: client.Array{}}, Errors: []int{400, 404}},
		{Method: "PATCH", Path: "/v1/arrays/{id}", Serve: s.updateArray, Access: rest.Tenants, ID: "updateArray",
			Summary: "Change the unfinished elements of an array",
			Request: client.UpdateRequest{}, Responses: rest.Responses{200: client.Array{}}, Errors: []int{400, 404, 409, 422}},
		{Method: "POST", Path: "/v1/arrays/{id}/cancel", Serve: s.changeArray(gang.CancelArray), Access: rest.Tenants, ID: "cancelArray",
			Summary:   "Cancel the unfinished elements of an array",
			Responses: rest.Responses{200: client.Array{}}, Errors: []int{400, 404}},
		{Method: "POST", Path: "/v1/arrays/{id}/hold", Serve: s.changeArray(gang.HoldArray), Access: rest.Tenants, ID: "holdArray",
			Summary:   "Hold the pending elements of an array",
			Responses: rest.Responses{200: client.Array{}}, Errors: []int{400, 404}},
		{Method: "POST", Path: "/v1/arrays/{id}/release", Serve: s.changeArray(gang.ReleaseArray), Access: rest.Tenants, ID: "releaseArray",
			Summary:   "Release the held elements of an array",
			Responses: rest.Responses{200: client.Array{}}, Errors: []int{400, 404}},
	}
}

// requestedArray returns the elements of the array in the request's path, redacted for the caller.
func (s *Server) requestedArray(r *http.Request) ([]ganginfo.Status, error) {
	id, err := gangID(r)
	if err != nil {
		return nil, err
	}
	q, isTenant := s.queueFor(r).(tenantQueue)
	elements, err := s.arrays.Array(r.Context(), id, q.tenant)
	if _, isViewer := s.queueFor(r).(viewerQueue); isViewer {
		return convertAll(elements, withoutContent), err
	}
	if err != nil || !isTenant {
		return elements, err
	}
	return q.redactAll(r.Context(), elements)
}

func (s *Server) getArray(w http.ResponseWriter, r *http.Request) error {
	elements, err := s.requestedArray(r)
	if err != nil {
		return err
	}
	rest.WriteJSON(w, http.StatusOK, arrayView(elements))
	return nil
}

func (s *Server) changeArray(action gang.ArrayAction) rest.Handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		elements, err := s.requestedArray(r)
		if err != nil {
			return err
		}
		if err := s.arrays.ChangeArray(r.Context(), elements[0].Array.ID, action, actorOf(r)); err != nil {
			return err
		}
		return s.getArray(w, r)
	}
}

// refuseVideoDependencies refuses a gang that depends on a video's gang. Such a gang could read the video's unmoderated output.
func refuseVideoDependencies(spec *gang.Spec) error {
	for _, d := range spec.After {
		if _, ok := video.FromGangID(gang.ID(d.Target())); ok {
			return gang.NameRefused(spec.Name, gang.RefuseField(d.Attribute(), "a gang of the video service cannot be a dependency"))
		}
	}
	return nil
}
