package keeper

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"

	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
)

// dialFunc is a fake port that is always open, and that calls the function to connect.
type dialFunc func() net.Conn

func (dialFunc) Check() error                             { return nil }
func (f dialFunc) Dial(context.Context) (net.Conn, error) { return f(), nil }

func TestAttemptPort_NeverReachesTheLanesNextGang(t *testing.T) {
	k, run := newExecLane(t)
	k.open(t, run)
	near, far := net.Pipe()
	port := attemptPort{&execSession{commands: k.extraCommands, attempt: machine.AttemptOf(run)}, dialFunc(func() net.Conn {
		k.extraCommands.open(runner.Attempt{Gang: "next"}, nil, nil, nil)
		return near
	})}
	if _, err := port.Dial(t.Context()); !errors.Is(err, errNotRunning) {
		t.Fatalf("Dial: %v", err)
	}
	if _, err := far.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("the next gang read with %v, want a closed connection", err)
	}
	if err := port.Check(); !errors.Is(err, errNotRunning) {
		t.Errorf("Check: %v", err)
	}
}
