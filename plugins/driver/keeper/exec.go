package keeper

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"syscall"
	"time"

	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/laneport"
	"github.com/gangd/gangd/plugins/driver/process"
)

const (
	execHeartbeat = 2 * time.Second
	// hangUpGrace is the time from SIGHUP to SIGKILL after a client has disconnected.
	hangUpGrace = 2 * time.Second
)

// serveExec implements link.ExecHandler. It returns once the agent has closed the stream and the command has ended.
func (k *keeper) serveExec(ctx context.Context, order *linkpb.KeeperOrder, stream linkpb.Link_ExecClient) {
	orderTerm := link.TermOf(order.GetFence())
	latestTerm := link.TermOf(k.admitMessage().GetFence())
	if orderTerm.Before(latestTerm.Fence) {
		k.log.Warn("ignoring an exec request from a deposed leader")
		return
	}
	open := order.GetOpenExec()
	attempt := machine.AttemptOf(open)
	first := &linkpb.ExecOutput{Session: open.GetSession()}
	refusal := k.extraCommands.checkSpawn(attempt)
	first.NotRunning = errors.Is(refusal, errNotRunning)
	if refusal != nil {
		first.Refusal = machine.Clip(refusal.Error(), machine.MaxMessageBytes)
	}
	if stream.Send(first) != nil {
		return
	}
	start, err := stream.Recv()
	if err != nil {
		return
	}
	if refusal != nil { // checked after Recv, so that the stream stays open until the agent has read the refusal
		return
	}
	s := &execSession{commands: k.extraCommands, attempt: attempt, stream: stream}
	s.ctx, s.disconnect = context.WithCancel(ctx)
	defer s.disconnect()
	if port := uint16(open.GetPort()); port != 0 {
		s.serveTunnel(&laneport.Port{Number: port, Socket: k.extraCommands.spawner.Socket, Processes: k.ranks.lanePIDs})
	} else {
		s.serveCommand(start)
	}
	<-s.ctx.Done() // returning closes the stream, which would discard the output that the agent has not read yet
}

// serveCommand runs the command of a `gangd exec` session. If the command cannot start, it sends the error to the client.
func (s *execSession) serveCommand(start *linkpb.ExecInput) {
	err := s.run(start)
	if err != nil {
		s.send(&linkpb.ExecOutput{Error: machine.Clip(fmt.Sprintf("cannot start the command: %v", err), machine.MaxMessageBytes)})
		s.forwardInput(nil)
	}
}

// execSession connects a process (`gangd exec`) or a port (`gangd forward`) of the lane to a gRPC stream from an agent.
type execSession struct {
	commands *extraCommands
	attempt  runner.Attempt
	stream   linkpb.Link_ExecClient
	// ctx ends when the stream does.
	ctx        context.Context
	disconnect context.CancelFunc
	sendMu     sync.Mutex
}

func (s *execSession) send(out *linkpb.ExecOutput) bool {
	s.sendMu.Lock()
	defer s.sendMu.Unlock()
	if s.stream.Send(out) != nil {
		s.disconnect()
	}
	return s.ctx.Err() == nil
}

// run runs a command for the session. It returns an error only if the command did not start.
func (s *execSession) run(start *linkpb.ExecInput) error {
	files, err := openExecFiles(start.GetTty())
	if err != nil {
		return err
	}
	defer files.close()
	files.resize(start.GetRows(), start.GetColumns())
	request := spawnRequest{Attempt: s.attempt, Stdio: files.child, TerminalType: start.GetTerm()}
	for _, arg := range start.GetCommand() {
		request.Argv = append(request.Argv, string(arg))
	}
	p, err := s.commands.spawn(request)
	files.closeChild()
	if err != nil {
		return err
	}
	go s.forwardInput(files)
	go s.heartbeatUntilExit(p.Done())
	var output sync.WaitGroup
	sendStdout := func(data []byte) bool { return s.send(&linkpb.ExecOutput{Stdout: data}) }
	sendStderr := func(data []byte) bool { return s.send(&linkpb.ExecOutput{Stderr: data}) }
	output.Go(func() { pump(files.stdout, sendStdout) })
	output.Go(func() { pump(files.stderr, sendStderr) })
	select {
	case <-s.ctx.Done():
		hangUp(p)
		return nil
	case <-p.Done():
	}
	last := &linkpb.ExecOutput{ExitCode: new(int32(p.Exit().Code))}
	if p.Exit().Code != 0 && s.commands.checkSpawn(s.attempt) != nil {
		last = &linkpb.ExecOutput{Error: "the attempt ended, and the command with it"}
	}
	files.limitDrain()
	output.Wait()
	s.send(last)
	return nil
}

// forwardInput applies the client's input and terminal resizes to files, and blocks until the stream ends. If files
// is nil, it discards the messages.
func (s *execSession) forwardInput(files *execFiles) {
	defer s.disconnect()
	for {
		in, err := s.stream.Recv()
		if err != nil {
			return
		}
		if files != nil {
			files.resize(in.GetRows(), in.GetColumns())
			files.write(in.GetStdin(), in.GetCloseStdin())
		}
	}
}

func (s *execSession) heartbeatUntilExit(exited <-chan struct{}) {
	for {
		select {
		case <-time.After(execHeartbeat):
			s.send(new(linkpb.ExecOutput))
		case <-exited:
			return
		case <-s.ctx.Done():
			return
		}
	}
}

// hangUp ends a command and its descendants, which a shell may have put into other process groups.
func hangUp(p *extraProcess) {
	if p.Exited() { // the PID of an exited process may have been reused
		return
	}
	descendants, _ := process.Descendants(p.PID) // any process that this misses is killed when the attempt ends
	_ = p.Signal(syscall.SIGHUP)
	select {
	case <-p.Done():
	case <-time.After(hangUpGrace):
		_ = p.Signal(syscall.SIGKILL)
	}
	for _, d := range descendants {
		_ = process.Ref{PID: d.PID, Started: d.Started}.Signal(syscall.SIGKILL)
	}
}
