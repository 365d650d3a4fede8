package command

import (
	"testing"

	"github.com/gangd/gangd/gangd/client"
)

func TestExplain_ASuspectGangIsNotPending(t *testing.T) {
	g := client.Gang{ID: "sea-1", State: client.Running, Code: client.WaitNodeSuspect, Reason: "member 0 on n1 is suspect"}
	if got, want := new(terminal).verdict(client.Explanation{Gang: g}), "sea-1 is running: member 0 on n1 is suspect"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
