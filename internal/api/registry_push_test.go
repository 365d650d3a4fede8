package api

import (
	"context"
	"encoding/json"
	"net/http/httptest"
	"reflect"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/fleet/catalog"
)

// pushedFromRun is a registry whose only version came from a gang of the tenant vision.
type pushedFromRun struct{ ModelRegistry }

func (pushedFromRun) Imports() []catalog.Import { return nil }

func (pushedFromRun) List(context.Context) ([]catalog.Model, error) {
	run := catalog.Run{Gang: "tune-00000000", Tenant: "vision", Path: "final", Commit: "abc", Modified: true}
	return []catalog.Model{{Name: "clip", Versions: []catalog.Version{{Run: run}}}}, nil
}

func TestRegistry_ShowsOfARunWhatTheCallerMaySee(t *testing.T) {
	whole := &client.VersionRun{Gang: "tune-00000000", Tenant: "vision", Path: "final", Commit: "abc", Modified: true}
	for name, c := range map[string]struct {
		caller auth.Token
		want   *client.VersionRun
	}{
		"operator":       {auth.Token{Role: auth.Operator}, whole},
		"its tenant":     {auth.Token{Role: auth.Tenant, Tenant: "vision"}, whole},
		"another tenant": {auth.Token{Role: auth.Tenant, Tenant: "speech"}, nil},
		"viewer":         {auth.Token{Role: auth.Viewer}, &client.VersionRun{Gang: "tune-00000000", Tenant: "vision"}},
	} {
		t.Run(name, func(t *testing.T) {
			response := httptest.NewRecorder()
			ctx := rest.WithInfo(t.Context(), &rest.RequestInfo{Caller: c.caller})
			request := httptest.NewRequestWithContext(ctx, "GET", "/v1/registry/models", nil)
			if err := (registryAPI{pushedFromRun{}}).list(response, request); err != nil {
				t.Fatal(err)
			}
			var list client.Registry
			if err := json.Unmarshal(response.Body.Bytes(), &list); err != nil {
				t.Fatal(err)
			}
			if got := list.Models[0].Versions[0].Run; !reflect.DeepEqual(got, c.want) {
				t.Errorf("got %+v, want %+v", got, c.want)
			}
		})
	}
}
