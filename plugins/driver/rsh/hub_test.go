package rsh

import (
	"context"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/node/portrange"
)

// startHub returns a hub of three members, its socket, and a function that ends member 0.
func startHub(t *testing.T, joinTimeout time.Duration) (*Hub, string, context.CancelFunc) {
	t.Helper()
	ctx, end := context.WithCancel(t.Context())
	hub, err := Listen(ctx, "127.0.0.1", portrange.Range{}, []string{"10.0.0.1", "b.example", "10.0.0.3"}, joinTimeout)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "s")
	socket, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	go hub.Serve(ctx, socket, echoRunner(0))
	return hub, path, end
}

// echoRunner returns a Runner that prints the member, the command and its input, and exits with the member's number.
func echoRunner(member int) Runner {
	return func(_ context.Context, command string, stdio Stdio) (int, error) {
		input, _ := io.ReadAll(stdio.In)
		fmt.Fprint(stdio.Out, member, " ", command, " ", string(input))
		return member, nil
	}
}

// callHub runs a command on a host through the hub's socket, and returns the exit code, the error and the output as one string.
func callHub(socket, host string) string {
	var stdout, stderr strings.Builder
	code, err := call(socket, host, "cmd", Stdio{strings.NewReader("in"), &stdout, &stderr})
	return fmt.Sprintf("%d %v: %s%s", code, err, &stdout, &stderr)
}

func TestHub_RunsOnMembersUntilItEnds(t *testing.T) {
	hub, socket, end := startHub(t, time.Minute)
	early := make(chan string)
	joinErr := make(chan error, 1)
	go func() { early <- callHub(socket, "b") }()
	if got := callHub(socket, "10.0.0.1"); got != "0 <nil>: 0 cmd in" {
		t.Errorf("member 0: %q", got)
	}
	go func() { joinErr <- Join(t.Context(), "127.0.0.1", hub.Ticket(), 1, echoRunner(1)) }()
	if got := <-early; got != "1 <nil>: 1 cmd in" {
		t.Errorf("a member that joined late: %q", got)
	}
	if got := callHub(socket, "10"); !strings.HasPrefix(got, "255 ") || !strings.Contains(got, "not a member") {
		t.Errorf("an unknown host: %q", got)
	}
	end()
	if err := <-joinErr; err != nil {
		t.Errorf("after the end of member 0: %v", err)
	}
}

func TestHub_RefusesOtherTickets(t *testing.T) {
	hub, socket, _ := startHub(t, time.Millisecond)
	other := slices.Clone(hub.Ticket())
	other[portBytes]++
	for _, ticket := range []Ticket{other, other[:5]} {
		if err := Join(t.Context(), "127.0.0.1", ticket, 2, echoRunner(2)); err == nil {
			t.Errorf("joined with a wrong ticket of %d bytes", len(ticket))
		}
	}
	if got := callHub(socket, "10.0.0.3"); !strings.Contains(got, "member 2 has not connected") {
		t.Errorf("got %q, want an error that member 2 has not connected", got)
	}
}
