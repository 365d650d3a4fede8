package videoapi

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

// checkVersion verifies that the caller may name the version in a requested model, and that the version exists. The
// refusal of a tenant does not depend on the name or the version, so it reveals nothing about the registry.
func (s *API) checkVersion(r *http.Request, requested string) error {
	if !video.NamesVersion(requested) {
		return nil
	}
	if caller := rest.InfoOf(r).Caller; caller.Role == auth.Tenant && !s.videos.Limits(caller.Tenant).ChooseVersion {
		return &rest.Problem{Status: http.StatusForbidden, Code: client.CodeForbidden, Param: "model",
			Message: fmt.Sprintf("tenant %s may not choose a model's version: omit @VERSION, or ask the operator to set choose_version in the tenant's videos block", caller.Tenant)}
	}
	m, err := s.videos.Catalog().Find(requested)
	if err != nil {
		return err
	}
	err = s.videos.CheckWeights(r.Context(), m.WeightsFor(requested))
	if refused, ok := errors.AsType[*gang.RefusedError](err); ok {
		return gang.RefuseField("model", "%s; `gangd model status %s` lists the pushed versions", refused.Reason, m.RegistryName())
	}
	return err
}
