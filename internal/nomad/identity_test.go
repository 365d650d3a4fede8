package nomad

import (
	"errors"
	"slices"
	"testing"

	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/auth"
)

const unknownSecret = "00000000-0000-0000-0000-000000000001"

func TestIdentify_ACLsDisabled(t *testing.T) {
	if who, err := open(t, nomadAgent(t)).Identify(t.Context(), unknownSecret); !errors.Is(err, auth.ErrUnknown) {
		t.Errorf("got %+v, %v", who, err)
	}
}

// identifiesTokens tests Identify. It shares the Nomad agent of TestACLPolicy_GrantsOnlyWhatGangdNeeds, which has
// ACLs and the policy "gangd".
func identifiesTokens(t *testing.T, root, c *Client) {
	if _, _, err := root.api.ACLRoles().Create(&api.ACLRole{Name: "team", Policies: []*api.ACLRolePolicyLink{{Name: "gangd"}}}, nil); err != nil {
		t.Fatal(err)
	}
	token, _, err := root.api.ACLTokens().Create(&api.ACLToken{Type: "client", Policies: []string{"absent"}, Roles: []*api.ACLTokenRoleLink{{Name: "team"}}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	who, err := c.Identify(t.Context(), token.SecretID)
	if err != nil || who.Accessor != token.AccessorID || !slices.Equal(who.Policies, []string{"gangd"}) || !slices.Equal(who.Roles, []string{"team"}) {
		t.Errorf("got %+v, %v", who, err)
	}
	if who, err := c.Identify(t.Context(), unknownSecret); !errors.Is(err, auth.ErrUnknown) {
		t.Errorf("an unknown secret: got %+v, %v", who, err)
	}
}
