package api

import (
	"context"
	"net/http"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

// Arrays reads and changes whole gang arrays.
type Arrays interface {
	// Array returns at least one element, or an error. Unless tenant is empty, the error for
	// another tenant's array wraps gang.ErrNotFound.
	Array(ctx context.Context, id gang.ID, tenant string) ([]gang.Status, error)
	ChangeArray(ctx context.Context, id gang.ID, action gang.ArrayAction, by gang.Actor) error
}

func (s *Server) arrayRoutes(add func(func(route) http.HandlerFunc, ...route)) {
	add(s.quick,
		route{"GET", "/v1/arrays/{id}", s.getArray, readers},
		route{"PATCH", "/v1/arrays/{id}", s.updateArray, tenants},
		route{"POST", "/v1/arrays/{id}/cancel", s.changeArray(gang.CancelArray), tenants},
		route{"POST", "/v1/arrays/{id}/hold", s.changeArray(gang.HoldArray), tenants},
		route{"POST", "/v1/arrays/{id}/release", s.changeArray(gang.ReleaseArray), tenants},
	)
}

// elements returns those of the array that the path names, as the caller may see them.
func (s *Server) elements(r *http.Request) ([]gang.Status, error) {
	id, err := gangID(r)
	if err != nil {
		return nil, err
	}
	q, isTenant := s.queue(r).(tenantQueue)
	elements, err := s.arrays.Array(r.Context(), id, q.tenant)
	if err != nil || !isTenant {
		return elements, err
	}
	return q.redactAll(r.Context(), elements)
}

func (s *Server) getArray(w http.ResponseWriter, r *http.Request) error {
	elements, err := s.elements(r)
	if err != nil {
		return err
	}
	writeJSON(w, http.StatusOK, arrayView(elements))
	return nil
}

func (s *Server) changeArray(action gang.ArrayAction) handlerFunc {
	return func(w http.ResponseWriter, r *http.Request) error {
		elements, err := s.elements(r)
		if err != nil {
			return err
		}
		if err := s.arrays.ChangeArray(r.Context(), elements[0].Array.ID, action, actorOf(r)); err != nil {
			return err
		}
		return s.getArray(w, r)
	}
}

// refuseVideoDependencies keeps dependants from reading a video's unmoderated output.
func refuseVideoDependencies(spec *gang.Spec) error {
	for _, d := range spec.After {
		if _, is := video.OfGang(gang.ID(d.Target())); is {
			return gang.NameRefused(spec.Name, gang.RefuseField(d.Attribute(), "a gang of the video service cannot be a dependency"))
		}
	}
	return nil
}
