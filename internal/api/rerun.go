package api

import (
	"cmp"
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
		if err := rest.ReadJSON(r, &body, `{"resume": true, "args": ["ARG"], "tier": "NAME", "max_run": "48h", "estimate": "36h"}`); err != nil {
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
		return gang.Spec{}, gang.RefuseField(gang.FieldSecretEnv, "secret values are erased when a gang finishes, so pass exactly those of %s again: %q (gangd rerun -secret-env NAME)", g.ID, g.Spec.SecretNames())
	case body.Resume && g.Spec.Checkpoint == nil:
		return gang.Spec{}, gang.RefuseField("resume", "%s has no checkpoint block", g.ID)
	}
	spec := updateOf(body.UpdateRequest).Apply(g.Spec.Request())
	if g.Array != nil {
		spec.Array = strconv.Itoa(g.Array.Index) // rerun only this element, with its original index
	}
	spec.Overrides = rerunOverrides(spec.Overrides, body)
	if spec.Checkpoint != nil {
		spec.Checkpoint = new(*spec.Checkpoint)
		spec.Checkpoint.ResumeFrom = ""
		if body.Resume {
			spec.Checkpoint.ResumeFrom = g.ID
		}
	}
	return spec, nil
}

// rerunOverrides returns a copy of a gang's overrides, which may be nil, with the command line and secrets of a rerun.
func rerunOverrides(original *gang.Overrides, body client.RerunRequest) *gang.Overrides {
	changesArgs := body.Command != "" || body.Args != nil
	if original == nil && !changesArgs {
		return nil
	}
	o := *cmp.Or(original, new(gang.Overrides))
	o.Files = maps.Clone(o.Files)
	o.Project = slices.Clone(o.Project)
	if changesArgs {
		o.Command = cmp.Or(body.Command, o.Command)
		o.Args = body.Args
	}
	o.RestoreSecrets(body.SecretEnv)
	return &o
}
