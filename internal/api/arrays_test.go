package api

import (
	"context"
	"slices"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// acmeArrays is a fake Arrays with one array of the tenant acme, which waits behind another tenant's gang.
type acmeArrays struct{ actions []gang.ArrayAction }

func (a *acmeArrays) Array(_ context.Context, id gang.ID, tenant string) ([]ganginfo.Status, error) {
	if tenant != "" && tenant != "acme" {
		return nil, gang.ErrNotFound
	}
	record := gang.Record{ID: id.Element(0), State: gang.Queued, Array: &gang.ArrayElement{ID: id, Size: 1}}
	return []ganginfo.Status{{Record: record, Spec: &gang.Spec{}, Wait: &ganginfo.WaitReason{BlockedBy: theirGang}}}, nil
}

func (a *acmeArrays) ChangeArray(_ context.Context, _ gang.ID, action gang.ArrayAction, _ gang.Actor) error {
	a.actions = append(a.actions, action)
	return nil
}

func TestArrayRoutes_AreScopedToTheTenant(t *testing.T) {
	const id = "draft-00000000"
	arrays := new(acmeArrays)
	a := newSecuredAgentWith(t, Options{Arrays: arrays})
	for _, call := range []func(*client.Client, context.Context, string) (client.Array, error){
		(*client.Client).Array, (*client.Client).HoldArray, (*client.Client).ReleaseArray, (*client.Client).CancelArray,
	} {
		if _, err := call(a.client(t, a.other), t.Context(), id); client.ErrorCode(err) != client.CodeNotFound {
			t.Errorf("another tenant's call = %v, want not_found", err)
		}
		got, err := call(a.client(t, a.acme), t.Context(), id)
		if err != nil || got.ID != id || got.Counts["queued"] != 1 || got.Gangs[0].Spec != nil || got.Gangs[0].Wait.BlockedBy != "" {
			t.Errorf("the owner's call = %+v, %v; want the array without specs or other tenants' gangs", got, err)
		}
	}
	if !slices.Equal(arrays.actions, []gang.ArrayAction{gang.HoldArray, gang.ReleaseArray, gang.CancelArray}) {
		t.Errorf("actions = %v, want hold, release and cancel", arrays.actions)
	}
}

func TestSubmit_RefusesAVideoGangAsInput(t *testing.T) {
	a := newSecuredAgent(t)
	request := client.GangRequest{Name: "copy", Template: "ddim", GPUs: 1, Inputs: map[string]string{"x": "video-3o0im9bc6v1k2f8q0a-5r7t4s9e"}}
	if _, err := a.client(t, a.acme).Submit(t.Context(), request); client.ErrorCode(err) != client.CodeRefused {
		t.Errorf("Submit = %v, want a refusal", err)
	}
}
