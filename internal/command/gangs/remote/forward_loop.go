package remote

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/internal/socktable"
	"github.com/gangd/gangd/internal/tunnel"
)

// The first and the longest delay before a tunnel is opened again.
const (
	reopenTunnelFirst = 250 * time.Millisecond
	reopenTunnelLimit = 15 * time.Second
)

// portForwarder keeps a local port connected to a gang's port until the gang ends.
type portForwarder struct {
	terminal *terminal.Terminal
	client   *client.Client
	id       string
	member   int
	ports    portPair

	listener net.Listener                  // nil until the first tunnel is open
	current  atomic.Pointer[client.Tunnel] // nil between tunnels

	mu         sync.Mutex
	lastNotice string
}

// run forwards connections until the gang ends, and then returns nil.
func (f *portForwarder) run(ctx context.Context) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	delays := retry.Exponential(reopenTunnelFirst, reopenTunnelLimit)
	var interruption error
	var attempt int
	for {
		g, err := f.awaitRunning(ctx)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err != nil:
			return err
		case g.State.Terminal() && f.listener == nil:
			return fmt.Errorf("gang %s is %s; forward requires a running gang", f.id, g.State)
		case g.State.Terminal():
			f.notify(fmt.Sprintf("Gang %s has ended: %s.", f.id, g.State))
			return nil
		case interruption != nil && g.Attempt == attempt: // a restart needs no further explanation
			f.notify(fmt.Sprintf("Reconnecting: %v", interruption))
		}
		attempt = g.Attempt
		tun, err := f.client.Forward(ctx, f.id, client.ForwardRequest{Member: f.member, Port: f.ports.remote})
		if isFinalRefusal(err) {
			return err
		}
		interruption = err
		if err == nil {
			delays.Reset()
			interruption = f.serve(ctx, fail, tun)
		}
		select {
		case <-time.After(delays.NextBackOff()):
		case <-ctx.Done():
		}
	}
}

// isFinalRefusal reports whether trying again cannot help.
func isFinalRefusal(err error) bool {
	e, isResponse := errors.AsType[*client.Error](err)
	return isResponse && e.StatusCode < http.StatusInternalServerError && e.RetryAfter == 0 && e.Code != client.CodeNotRunning
}

// awaitRunning returns the gang once it runs or has ended.
func (f *portForwarder) awaitRunning(ctx context.Context) (client.Gang, error) {
	watching, stop := context.WithCancel(ctx)
	defer stop()
	var running *client.Gang
	ended, err := f.client.Watch(watching, f.id, func(u client.Update) {
		switch {
		case u.Reconnecting != nil:
			f.notify(fmt.Sprintf("Reconnecting: %v", u.Reconnecting))
		case u.Gang == nil || u.Gang.State.Terminal() || running != nil:
		case u.Gang.State == client.Running:
			running = u.Gang
			stop()
		default:
			f.notify(fmt.Sprintf("Waiting: gang %s is %s.", f.id, u.Gang.State))
		}
	})
	if running != nil {
		return *running, nil
	}
	return ended, err
}

// serve forwards connections through a tunnel until the tunnel closes, and returns the reason.
func (f *portForwarder) serve(ctx context.Context, fail context.CancelCauseFunc, tun *client.Tunnel) error {
	defer tun.Close()
	f.current.Store(tun)
	defer f.current.Store(nil)
	if f.listener != nil {
		f.notify("Reconnected.")
	} else if err := f.start(ctx, fail); err != nil {
		fail(err)
		return err
	}
	if tun.Warning != "" {
		f.notify(fmt.Sprintf("Connections are refused for now: %s", tun.Warning))
	}
	return tun.Wait()
}

// start opens the local port, and accepts connections until ctx ends.
func (f *portForwarder) start(ctx context.Context, fail context.CancelCauseFunc) (err error) {
	f.listener, err = f.ports.listen(f.client.Address())
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { f.listener.Close() })
	fmt.Fprintf(f.terminal.Out, "Forwarding http://%s to port %d of %s. Press Ctrl-C to stop.\n", f.listener.Addr(), f.ports.remote, f.id)
	go func() {
		for {
			local, err := f.listener.Accept()
			if err != nil {
				fail(err)
				return
			}
			go f.forward(ctx, local)
		}
	}()
	return nil
}

func (f *portForwarder) forward(ctx context.Context, local net.Conn) {
	defer local.Close()
	if err := admitLocalPeer(local); err != nil {
		f.notify(fmt.Sprintf("Refused a connection: %v", err))
		return
	}
	tun := f.current.Load()
	if tun == nil {
		return
	}
	remote, err := tun.Dial(ctx)
	if errors.Is(err, client.ErrPortRefused) {
		f.notify(fmt.Sprintf("Error: %v", err))
	}
	if err != nil {
		return // run reports the tunnel's errors
	}
	f.notify("")
	tunnel.Join(ctx, local, remote)
}

// notify prints a line, unless it is empty or the same as the last one. A browser retries many times.
func (f *portForwarder) notify(notice string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if notice != "" && notice != f.lastNotice {
		fmt.Fprintln(f.terminal.Err, display.Clean(notice))
	}
	f.lastNotice = notice
}

// admitLocalPeer refuses the machine's other users, who would otherwise use the caller's permission.
func admitLocalPeer(conn net.Conn) error {
	uid, err := socktable.PeerUID(conn)
	switch {
	case errors.Is(err, errors.ErrUnsupported):
		return nil
	case err != nil:
		return err
	case uid != os.Geteuid() && uid != 0:
		return fmt.Errorf("it comes from another user (UID %d)", uid)
	}
	return nil
}
