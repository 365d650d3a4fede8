package task

import (
	"context"
	"io"
	"net"
	"os"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/plugins/driver/lane"
)

func TestRelay_ARestartedPluginTakesOverTheSocket(t *testing.T) {
	stateDir := t.TempDir()
	socket := lane.RelaySocket(stateDir)
	first, endFirst := context.WithCancel(t.Context())
	startRelay(first, stateDir, hclog.NewNullLogger())
	keeper, err := net.Dial("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer keeper.Close()

	startRelay(t.Context(), stateDir, hclog.NewNullLogger())
	endFirst()
	_, _ = io.ReadAll(keeper) // returns once the first relay has ended

	again, err := net.Dial("unix", socket)
	if err != nil {
		t.Fatalf("a keeper cannot reach the second relay: %v", err)
	}
	again.Close()
	if info, err := os.Stat(socket); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the socket is %v, error %v; want mode 0600", info.Mode(), err)
	}
}
