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
	if link.TermOf(order.GetFence()).Before(link.TermOf(k.admit().GetFence()).Fence) {
		k.log.Warn("ignoring an exec request from a deposed leader")
		return
	}
	open := order.GetOpenExec()
	attempt := machine.AttemptOf(open)
	first := &linkpb.ExecOutput{Session: open.GetSession()}
	refusal := k.spawns.canSpawn(attempt)
	first.NotRunning = errors.Is(refusal, errNotRunning)
	if refusal != nil {
		first.Refusal = machine.Clip(refusal.Error(), machine.MaxMessageBytes)
	}
	if stream.Send(first) != nil {
		return
	}
	start, err := stream.Recv()
	if err != nil || refusal != nil {
		return
	}
	s := &execSession{spawns: k.spawns, attempt: attempt, stream: stream}
	s.ctx, s.disconnect = context.WithCancel(ctx)
	defer s.disconnect()
	if port := uint16(open.GetPort()); port != 0 {
		s.serveTunnel(&laneport.Port{Number: port, Socket: k.spawns.spawner.Socket, Processes: k.ranks.started})
	} else if err := s.run(start); err != nil {
		s.send(&linkpb.ExecOutput{Error: machine.Clip(fmt.Sprintf("cannot start the command: %v", err), machine.MaxMessageBytes)})
		s.input(nil)
	}
	<-s.ctx.Done() // closing first would discard what the agent has not read
}

// execSession connects a process or a port to a stream.
type execSession struct {
	spawns  *spawns
	attempt runner.Attempt
	stream  linkpb.Link_ExecClient
	// ctx ends when the stream does.
	ctx        context.Context
	disconnect context.CancelFunc
	sending    sync.Mutex
}

func (s *execSession) send(out *linkpb.ExecOutput) bool {
	s.sending.Lock()
	defer s.sending.Unlock()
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
	request := spawnRequest{Attempt: s.attempt, Stdio: files.child, Term: start.GetTerm()}
	for _, arg := range start.GetCommand() {
		request.Argv = append(request.Argv, string(arg))
	}
	p, err := s.spawns.spawn(request)
	files.closeChild()
	if err != nil {
		return err
	}
	go s.input(files)
	go s.heartbeat(p.Done())
	var output sync.WaitGroup
	output.Go(func() { pump(files.stdout, func(data []byte) bool { return s.send(&linkpb.ExecOutput{Stdout: data}) }) })
	output.Go(func() { pump(files.stderr, func(data []byte) bool { return s.send(&linkpb.ExecOutput{Stderr: data}) }) })
	select {
	case <-s.ctx.Done():
		hangUp(p)
		return nil
	case <-p.Done():
	}
	last := &linkpb.ExecOutput{ExitCode: new(int32(p.Exit().Code))}
	if p.Exit().Code != 0 && s.spawns.canSpawn(s.attempt) != nil {
		last = &linkpb.ExecOutput{Error: "the attempt ended, and the command with it"}
	}
	files.finish()
	output.Wait()
	s.send(last)
	return nil
}

// input applies the client's messages until the stream ends. If files is nil, it discards them.
func (s *execSession) input(files *execFiles) {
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

func (s *execSession) heartbeat(exited <-chan struct{}) {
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
func hangUp(p *spawned) {
	if p.Exited() { // its PID may have been reused
		return
	}
	below, _ := process.Descendants(p.PID) // any process that this misses is killed when the attempt ends
	_ = p.Signal(syscall.SIGHUP)
	select {
	case <-p.Done():
	case <-time.After(hangUpGrace):
		_ = p.Signal(syscall.SIGKILL)
	}
	for _, d := range below {
		_ = process.Ref{PID: d.PID, Started: d.Started}.Signal(syscall.SIGKILL)
	}
}
