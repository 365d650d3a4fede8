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
	if identity, err := openClient(t, nomadAgent(t)).Identify(t.Context(), unknownSecret); !errors.Is(err, auth.ErrUnknown) {
		t.Errorf("Identify = %+v, %v; want ErrUnknown", identity, err)
	}
}

// testIdentifyWithACLs tests Identify on a Nomad agent that has ACLs and the policy "gangd". It shares that agent
// with TestACLPolicy_GrantsOnlyWhatGangdNeeds. management has a management token, and agentClient has the token of a
// gangd agent.
func testIdentifyWithACLs(t *testing.T, management, agentClient *Client) {
	if _, _, err := management.api.ACLRoles().Create(&api.ACLRole{Name: "team", Policies: []*api.ACLRolePolicyLink{{Name: "gangd"}}}, nil); err != nil {
		t.Fatal(err)
	}
	token, _, err := management.api.ACLTokens().Create(&api.ACLToken{Type: "client", Policies: []string{"absent"}, Roles: []*api.ACLTokenRoleLink{{Name: "team"}}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	identity, err := agentClient.Identify(t.Context(), token.SecretID)
	if err != nil || identity.Accessor != token.AccessorID || !slices.Equal(identity.Policies, []string{"gangd"}) || !slices.Equal(identity.Roles, []string{"team"}) {
		t.Errorf("Identify = %+v, %v; want the token's accessor, the role team, and only the policy that exists", identity, err)
	}
	if identity, err := agentClient.Identify(t.Context(), unknownSecret); !errors.Is(err, auth.ErrUnknown) {
		t.Errorf("Identify with an unknown secret = %+v, %v; want ErrUnknown", identity, err)
	}
}
