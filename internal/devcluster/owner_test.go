package devcluster

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
)

// unusedPorts returns ports that differ between test processes, and that no real cluster can have.
func unusedPorts() Ports { return Ports{Base: 100_000 + os.Getpid()} }

func serveCredentials(t *testing.T, gangdToken string) Credentials {
	credentials := Credentials{
		Ports:       unusedPorts(),
		GangdToken:  gangdToken,
		NomadToken:  strings.Repeat("b", 36),
		ConsulToken: strings.Repeat("c", 36),
	}
	socket, err := listenForOwner(credentials.Ports)
	must(t, err)
	t.Cleanup(socket.close)
	socket.serve(credentials)
	return credentials
}

func TestFindCredentials_ReturnsRunningClusterCredentials(t *testing.T) {
	if _, err := FindCredentials(t.Context(), unusedPorts()); !errors.Is(err, ErrNoCluster) {
		t.Errorf("without a cluster: got %v, want ErrNoCluster", err)
	}
	want := serveCredentials(t, strings.Repeat("a", 64))
	got, err := FindCredentials(t.Context(), want.Ports)
	if err != nil || got != want {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
	_, err = listenForOwner(want.Ports)
	requireMentions(t, err, "-base-port")
}

// Any user can listen on the socket, and the output of gangd dev -env is passed to eval.
func TestFindCredentials_RefusesShellCode(t *testing.T) {
	served := serveCredentials(t, strings.Repeat("a", 32)+"\necho injected")
	if got, err := FindCredentials(t.Context(), served.Ports); err == nil {
		t.Errorf("FindCredentials accepted a token with shell code: %+v", got)
	}
}

func TestFindCredentials_EndsWithItsContext(t *testing.T) {
	starting, err := listenForOwner(unusedPorts())
	must(t, err)
	defer starting.close()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = FindCredentials(ctx, unusedPorts())
	requireMentions(t, err, "did not answer")
}

func TestPortsOf_MatchesOnlyThisMachine(t *testing.T) {
	for address, want := range map[string]int{
		"http://127.0.0.1:4750":               4600,
		"http://localhost:4950/":              4800,
		"127.0.0.1:4750":                      4600,
		"https://127.0.0.1:4750":              0,
		"http://127.0.0.2:4750":               0,
		"http://10.0.0.5:4750":                0,
		"http://127.0.0.1:4750@other.example": 0,
		"http://localhost:4750/proxy":         0,
	} {
		if got, local := PortsOf(address); got.Base != want || local != (want != 0) {
			t.Errorf("PortsOf(%q) = %d, %t; want %d", address, got.Base, local, want)
		}
	}
}
