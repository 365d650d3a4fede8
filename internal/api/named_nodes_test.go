package api

import (
	"errors"
	"testing"

	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
)

func TestSetOwner_OnlyOperatorsMayNameNodes(t *testing.T) {
	specs := []gang.Spec{{Name: "a", Nodes: []string{"gpu-1"}}}
	err := setOwner(specs, auth.Token{Role: auth.Tenant, Tenant: "acme"}, gang.Owner{})
	if refused, ok := errors.AsType[*gang.RefusedError](err); !ok || refused.Field != "nodes" || refused.Code != policy.NotAllowed {
		t.Errorf("a tenant got %v, want not_allowed for nodes", err)
	}
	if err := setOwner(specs, auth.Token{Role: auth.Operator}, gang.Owner{}); err != nil {
		t.Errorf("an operator got %v, want nil", err)
	}
}
