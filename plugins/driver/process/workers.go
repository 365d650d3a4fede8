package process

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// ErrUnhandled is wrapped if a signal would kill a worker, or be ignored by it.
var ErrUnhandled = errors.New("none of its processes handles")

// identity is what a launcher sets differently for each worker. Shells and
// subprocesses inherit it.
type identity struct{ localRank, world, errorFile string }

// identityOf returns inherited if the process has overwritten or cleared its environment.
func identityOf(pid int, inherited identity) identity {
	environ, _ := os.ReadFile(fmt.Sprintf("/proc/%d/environ", pid))
	var id identity
	for variable := range strings.SplitSeq(string(environ), "\x00") {
		switch name, value, _ := strings.Cut(variable, "="); name {
		case "LOCAL_RANK":
			id.localRank = value
		case "WORLD_SIZE":
			id.world = value
		case "TORCHELASTIC_ERROR_FILE":
			id.errorFile = value
		}
	}
	if id.localRank == "" {
		return inherited
	}
	return id
}

// isDataLoader recognizes PyTorch's DataLoader processes, which catch SIGTERM only to exit.
func isDataLoader(pid int) bool {
	name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid))
	return string(name) == "pt_data_worker\n"
}

// Workers returns the processes, root or below, that should receive a checkpoint
// signal: for each worker, the topmost ones that handle it. Launchers such as torchrun
// are skipped, because they answer a signal by tearing down their workers.
func Workers(root int, signal syscall.Signal) ([]Ref, error) {
	top, err := Read(root)
	if err != nil {
		return nil, err
	}
	below, err := Descendants(root)
	if err != nil {
		return nil, err
	}
	handlers, own := handlersByIdentity(append([]Stat{top}, below...), signal)
	launcher := false
	for id := range handlers {
		// Lightning's first process starts the other workers and remains worker 0.
		launcher = launcher || id != own && (id.errorFile != own.errorFile || id.localRank == own.localRank)
	}
	if launcher {
		delete(handlers, own)
	}
	var workers []Ref
	for _, refs := range handlers {
		if len(refs) == 0 {
			return nil, fmt.Errorf("%w %s", ErrUnhandled, unix.SignalName(signal))
		}
		workers = append(workers, refs...)
	}
	return workers, nil
}

// handlersByIdentity groups a tree, listed parents first, and returns the identity of its root.
func handlersByIdentity(tree []Stat, signal syscall.Signal) (map[identity][]Ref, identity) {
	handlers := make(map[identity][]Ref)
	ids, covered := make(map[int]identity), make(map[int]bool)
	for _, p := range tree {
		parent := ids[p.Parent]
		id := identityOf(p.PID, parent)
		if covered[p.Parent] && id != parent && id.errorFile == parent.errorFile && !Handles(p.PID, signal) {
			id = parent // a subprocess of a worker that has changed its own environment
		}
		ids[p.PID], covered[p.PID] = id, covered[p.Parent] && id == parent
		refs := handlers[id]
		if !covered[p.PID] && Handles(p.PID, signal) && !isDataLoader(p.PID) {
			covered[p.PID], refs = true, append(refs, Ref{PID: p.PID, Started: p.Started})
		}
		handlers[id] = refs
	}
	return handlers, ids[tree[0].PID]
}
