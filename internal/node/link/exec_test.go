package link

import (
	"errors"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

func TestOpenExec_NeedsAKeeper(t *testing.T) {
	a := startAgent(t, "", asLeader(gang.Fence{Index: 1}))
	keeper := Keeper{Lane: "lane", Allocation: "alloc"}
	if _, _, err := a.OpenExec(t.Context(), keeper, "g", 1, 0); !errors.Is(err, ErrKeeperUnreachable) {
		t.Errorf("OpenExec without a keeper = %v, want ErrKeeperUnreachable", err)
	}
}
