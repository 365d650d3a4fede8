package agent

import (
	"context"
	"errors"
	"fmt"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// execPort connects the API's exec sessions to keepers, bypassing the leader's loop.
type execPort struct{ server *link.Server }

// Open implements api.Execs.
func (p execPort) Open(ctx context.Context, id gang.ID, attempt int, m client.MemberStatus, port uint16) (api.ExecSession, error) {
	stream, first, err := p.server.OpenExec(ctx, link.Keeper{Lane: gang.LaneID(m.Lane), Allocation: m.Allocation}, id, attempt, port)
	switch {
	case errors.Is(err, link.ErrKeeperUnreachable):
		return nil, fmt.Errorf("member %d on node %s: %w: %w", m.Member, m.NodeName, err, gang.ErrNotNow)
	case err != nil:
		return nil, err
	case first.GetNotRunning():
		return nil, fmt.Errorf("member %d is starting or stopping: %w", m.Member, gang.ErrNotNow)
	case first.GetRefusal() != "" && port != 0:
		return nil, gang.Refuse("forward needs the same permission as exec, but %.500s", first.GetRefusal())
	case first.GetRefusal() != "":
		return nil, gang.Refuse("%.500s", first.GetRefusal())
	}
	return execSession{stream}, nil
}

type execSession struct{ stream link.ExecStream }

// Start implements api.ExecSession.
func (s execSession) Start(req client.ExecRequest) error {
	start := &linkpb.ExecInput{Tty: req.TTY, Term: req.Term, Rows: uint32(req.Size.Rows), Columns: uint32(req.Size.Columns)}
	for _, arg := range req.Command {
		start.Command = append(start.Command, []byte(arg))
	}
	return s.stream.Send(start)
}

// Send implements api.ExecSession.
func (s execSession) Send(in client.ExecInput) error {
	return s.stream.Send(&linkpb.ExecInput{Stdin: in.Stdin, CloseStdin: in.CloseStdin, Rows: uint32(in.Size.Rows), Columns: uint32(in.Size.Columns)})
}

// Recv implements api.ExecSession.
func (s execSession) Recv() (client.ExecOutput, error) {
	m, err := s.stream.Recv()
	if err != nil {
		return client.ExecOutput{}, err
	}
	out := client.ExecOutput{Stdout: m.Stdout, Stderr: m.Stderr, Error: fmt.Sprintf("%.500s", m.Error)}
	if m.ExitCode != nil {
		out.ExitCode = new(int(*m.ExitCode))
	}
	return out, nil
}
