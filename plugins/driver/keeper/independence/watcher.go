package independence

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/socktable"
)

// The interval between samples is a hundredth of the run's age, within these limits. Members that train together stay
// connected for much longer.
const (
	minInterval = 100 * time.Millisecond
	maxInterval = 10 * time.Second
)

// watcher samples the node's sockets until it has seen a connection.
type watcher struct {
	processes func() []int

	mu        sync.Mutex
	evidence  *evidence
	connected bool
}

func (w *watcher) run(ctx context.Context) {
	began := time.Now()
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(min(max(time.Since(began)/100, minInterval), maxInterval)):
		}
		if w.sample() {
			return
		}
	}
}

// sample examines the sockets, and reports whether another member may have connected at any time.
func (w *watcher) sample() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.connected {
		// The table comes first, so that both ends of a connection within the lane are known to be the lane's.
		sockets, tableErr := allSockets()
		own, ownErr := socketInodes(w.processes())
		w.connected = tableErr != nil || ownErr != nil || w.evidence.showsConnection(sockets, own)
	}
	return w.connected
}

func allSockets() ([]socktable.Socket, error) {
	table, err := socktable.Open(unix.Socket)
	if err != nil {
		return nil, err
	}
	defer table.Close()
	return table.Sockets()
}

// socketInodes returns the sockets that the processes hold.
func socketInodes(pids []int) (map[uint32]bool, error) {
	inodes := make(map[uint32]bool)
	for _, pid := range pids {
		process, err := procfs.NewProc(pid)
		if err != nil {
			continue // it has exited
		}
		targets, err := process.FileDescriptorTargets()
		if errors.Is(err, fs.ErrPermission) && !isExiting(process) {
			return nil, err
		}
		for _, target := range targets {
			var inode uint32
			if _, err := fmt.Sscanf(target, "socket:[%d]", &inode); err == nil {
				inodes[inode] = true
			}
		}
	}
	return inodes, nil
}

// isExiting reports whether a process has released its memory. Only root can then list its descriptors.
func isExiting(process procfs.Proc) bool {
	stat, err := process.Stat()
	return err != nil || stat.VSize == 0
}
