package api

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/policy"
)

// rerunGang submits a finished gang's specification again. It is validated like any new submission.
func (s *Server) rerunGang(w http.ResponseWriter, r *http.Request) error {
	g, err := s.requestedGang(r)
	if err != nil {
		return err
	}
	var body client.RerunRequest
	if r.ContentLength != 0 {
		if err := rest.ReadJSON(r, &body, `{"resume": true, "tier": "NAME", "max_run": "48h", "estimate": "36h"}`); err != nil {
			return err
		}
	}
	spec, err := rerunSpec(g, body)
	if err != nil {
		return err
	}
	// An operator's rerun of a tenant's gang uses that tenant's uploads too.
	return s.submitSpecs(w, r, []gang.Spec{spec}, g.Tenant)
}

// rerunSpec returns the specification that runs a finished gang again, with the same model version.
func rerunSpec(g ganginfo.Status, body client.RerunRequest) (gang.Spec, error) {
	switch {
	case !g.State.Terminal():
		return gang.Spec{}, &rest.Problem{Status: http.StatusConflict, Code: client.CodeNotCompleted, Param: "id",
			Message: fmt.Sprintf("%s is %s; cancel it or wait for it to finish", g.ID, g.State)}
	case g.Spec == nil || !policy.Governs(g.Spec):
		return gang.Spec{}, gang.Refuse("gangd submitted %s itself, so it cannot be rerun", g.ID)
	case !slices.Equal(g.Spec.SecretNames(), gang.Secrets(body.SecretEnv).Names()):
		return gang.Spec{}, gang.RefuseField(gang.FieldSecretEnv, "secret values are erased when a gang finishes, so pass exactly those of %s again: %q (gangd rerun -secret NAME)", g.ID, g.Spec.SecretNames())
	case body.Resume && g.Spec.Checkpoint == nil:
		return gang.Spec{}, gang.RefuseField("resume", "%s has no checkpoint block", g.ID)
	}
	spec := updateOf(body.UpdateRequest).Apply(g.Spec.Request())
	if g.Array != nil {
		spec.Array = strconv.Itoa(g.Array.Index) // rerun only this element, with its original index
	}
	if spec.Overrides != nil {
		spec.Overrides = new(*spec.Overrides)
		spec.Overrides.Files = maps.Clone(spec.Overrides.Files)
		spec.Overrides.SecretEnv = body.SecretEnv
		spec.Overrides.Project = slices.Clone(spec.Overrides.Project)
	}
	if spec.Checkpoint != nil {
		spec.Checkpoint = new(*spec.Checkpoint)
		spec.Checkpoint.ResumeFrom = ""
		if body.Resume {
			spec.Checkpoint.ResumeFrom = g.ID
		}
	}
	return spec, nil
}
