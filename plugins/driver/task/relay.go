package task

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"os"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/plugins/driver/lane"
)

// startRelay serves the node's keepers until ctx ends. If that fails, the leader renews each keeper itself.
func startRelay(ctx context.Context, stateDir string, log hclog.Logger) *link.Relay {
	relay := link.NewRelay()
	listener, err := listenRelay(stateDir)
	if err != nil {
		log.Info("not relaying renewals to keepers", "error", err)
		return relay
	}
	context.AfterFunc(ctx, func() { listener.Close() })
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				listener.Close()
				return
			}
			go func() {
				stop := context.AfterFunc(ctx, func() { conn.Close() })
				defer stop()
				relay.ServeKeeper(conn)
			}()
		}
	}()
	return relay
}

// listenRelay opens the relay socket, which only this user can access. It replaces an earlier plugin's socket.
func listenRelay(stateDir string) (net.Listener, error) {
	if err := os.MkdirAll(stateDir, 0o711); err != nil {
		return nil, err
	}
	path := lane.RelaySocket(stateDir)
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Net: "unix", Name: path})
	if err != nil {
		return nil, err
	}
	listener.SetUnlinkOnClose(false) // the path may belong to the next plugin by then
	if err := os.Chmod(path, 0o600); err != nil {
		return nil, errors.Join(err, listener.Close())
	}
	return listener, nil
}
