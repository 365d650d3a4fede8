package keeper

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
)

const (
	// maxControlConns limits the concurrent connections from driver plugins.
	maxControlConns = 64
	requestTimeout  = 5 * time.Second
	maxRequestBytes = 1 << 20
	// maxExecTimeout is the default and the maximum timeout of a command that Nomad runs in the lane.
	maxExecTimeout = 10 * time.Minute
)

// listenControl opens the lane's control socket, which only this user can access.
func listenControl(dir lane.Dir) (net.Listener, error) {
	path := dir.ControlSocket()
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("open the control socket: %w", err)
	}
	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, fmt.Errorf("open the control socket: %w", err)
	}
	if err := os.Chmod(path, 0o600); err != nil {
		return nil, errors.Join(fmt.Errorf("open the control socket: %w", err), l.Close())
	}
	return l, nil
}

// serveControl serves the requests of driver plugins until the listener is closed.
func (k *keeper) serveControl(ctx context.Context, l net.Listener) {
	slots := make(chan struct{}, maxControlConns)
	refused := 0 // connections refused since a slot was last free
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		select {
		case slots <- struct{}{}:
		default:
			conn.Close()
			refused++
			if refused == 1 {
				k.log.Warn("rejecting driver plugin requests: too many are pending", "limit", maxControlConns)
			}
			continue
		}
		if refused > 0 {
			k.log.Warn("accepting driver plugin requests again", "refused", refused)
			refused = 0
		}
		k.requests.Go(func() {
			defer func() { <-slots }()
			defer conn.Close()
			k.serveRequest(ctx, conn)
		})
	}
}

func (k *keeper) serveRequest(ctx context.Context, conn net.Conn) {
	conn.SetReadDeadline(time.Now().Add(requestTimeout))
	line, err := bufio.NewReader(io.LimitReader(conn, maxRequestBytes)).ReadBytes('\n')
	if err != nil {
		return
	}
	conn.SetReadDeadline(time.Time{})
	var request lane.Request
	send := func(r lane.Reply) error {
		conn.SetWriteDeadline(time.Now().Add(requestTimeout))
		return json.NewEncoder(conn).Encode(r)
	}
	if err := json.Unmarshal(line, &request); err != nil {
		send(lane.Reply{Error: "malformed request: " + err.Error()})
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() { // the client sends nothing more, so the end of its input means that it has disconnected
		io.Copy(io.Discard, conn)
		cancel()
	}()
	if request.Op == lane.OpEvents {
		k.journal.follow(ctx, func(e lane.Event) error { return send(lane.Reply{Event: &e}) })
		return
	}
	reply, err := k.handleRequest(ctx, request)
	if err != nil {
		reply.Error = err.Error()
	}
	send(reply)
}

func (k *keeper) handleRequest(ctx context.Context, r lane.Request) (lane.Reply, error) {
	switch r.Op {
	case lane.OpStatus:
		status := k.status()
		return lane.Reply{Status: &status}, nil
	case lane.OpWait:
		select {
		case <-k.ended:
		case <-ctx.Done():
		}
		select {
		case <-k.ended:
			return lane.Reply{Exit: &k.exit}, nil
		default:
			return lane.Reply{}, ctx.Err()
		}
	case lane.OpStop:
		return lane.Reply{}, k.stop(r)
	case lane.OpSignal:
		s, err := parseSignal(r.Signal)
		if err != nil {
			return lane.Reply{}, err
		}
		return lane.Reply{}, k.ranks.signal(s)
	case lane.OpUsage:
		return lane.Reply{Usage: usageOf(k.ranks.lanePIDs())}, nil
	case lane.OpExec:
		if !k.isAdmitted() { // without this check, any Nomad job could start a keeper and run script checks as root
			return lane.Reply{}, errors.New("gangd has not admitted this lane")
		}
		k.resetter.scripts.RLock()
		defer k.resetter.scripts.RUnlock()
		if k.resetter.vacant.Load() {
			return lane.Reply{}, errors.New("the lane is idle, and is kept clean for its next gang")
		}
		command, err := k.hooks.Latest().Script(r.Command, k.parking.Env())
		if err != nil {
			return lane.Reply{}, err
		}
		result, err := k.ranks.exec(ctx, command, r.Timeout)
		return lane.Reply{Exec: result}, err
	}
	return lane.Reply{}, fmt.Errorf("unknown request %q: this keeper is older than its driver plugin", r.Op)
}

func (k *keeper) isAdmitted() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.wasAdmitted
}

func (k *keeper) stop(r lane.Request) error {
	e := machine.Stopped{ByNomad: true, Reason: cmp.Or(r.Reason, "Nomad stopped the task"), Grace: min(k.cfg.KillGrace, r.Timeout), Signal: syscall.SIGTERM}
	if r.Signal != "" {
		s, err := parseSignal(r.Signal)
		if err != nil {
			return err
		}
		e.Signal = s
	}
	k.post(e)
	return nil
}

func parseSignal(name string) (syscall.Signal, error) {
	upper := strings.ToUpper(name)
	if !strings.HasPrefix(upper, "SIG") {
		upper = "SIG" + upper
	}
	if s := unix.SignalNum(upper); s != 0 {
		return s, nil
	}
	return 0, fmt.Errorf("unknown signal %q", name)
}

func usageOf(pids []int) (usage []lane.Usage) {
	for _, pid := range pids {
		if s, err := process.Read(pid); err == nil { // an error means that the process has exited
			usage = append(usage, lane.Usage{PID: pid, User: s.User, System: s.System, RSSBytes: s.RSSBytes})
		}
	}
	return usage
}

// exec runs a command for Nomad, such as a script check, alongside the ranks. It waits for the command, and returns its output.
func (r *ranks) exec(ctx context.Context, command process.Command, timeout time.Duration) (*lane.Exec, error) {
	if timeout <= 0 || timeout > maxExecTimeout {
		timeout = maxExecTimeout
	}
	files, err := openExecFiles(false)
	if err != nil {
		return nil, fmt.Errorf("create a pipe: %w", err)
	}
	defer files.close()
	child, err := r.startCommand(command, files.child.Out, files.child.Err)
	files.closeChild()
	if err != nil {
		return nil, err
	}
	var result lane.Exec
	var output sync.WaitGroup
	output.Go(func() { result.Stdout = capture(files.stdout) })
	output.Go(func() { result.Stderr = capture(files.stderr) })
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	select {
	case <-child.Done():
	case <-ctx.Done():
		child.Signal(syscall.SIGKILL)
		<-child.Done()
		return nil, fmt.Errorf("%s timed out after %v and was killed", filepath.Base(command.Path), timeout)
	}
	files.limitDrain()
	output.Wait()
	if max(len(result.Stdout), len(result.Stderr)) == lane.MaxExecOutput {
		result.Stderr = fmt.Appendf(result.Stderr, "\nthe gang driver keeps only the first %d bytes of output: use gangd exec\n", lane.MaxExecOutput)
	}
	result.Code = child.Exit().Code
	result.Signal = int(child.Exit().Signal)
	return &result, nil
}

func (r *ranks) startCommand(c process.Command, stdout, stderr *os.File) (*process.Child, error) {
	prepared, err := r.spawner.Prepare(c)
	if err != nil {
		return nil, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.endGrace != nil {
		return nil, errEnding
	}
	return prepared.Start(stdout, stderr)
}

// capture returns the start of a command's output, and discards the rest.
func capture(pipe *os.File) []byte {
	content, _ := io.ReadAll(io.LimitReader(pipe, lane.MaxExecOutput))
	io.Copy(io.Discard, pipe)
	return content
}
