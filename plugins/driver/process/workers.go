package process

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// ErrUnhandled is wrapped if a signal might kill a worker, or be ignored by it.
var ErrUnhandled = errors.New("none of its processes handles")

// identity holds the variables that a launcher sets differently for each worker. A worker is one copy of the training
// program that a launcher such as torchrun has started. Its shells and subprocesses inherit the variables, and so
// count as the same worker.
type identity struct{ localRank, world, errorFile string }

// identityOf returns a process's identity, or inherited if the process has overwritten or cleared its environment.
func identityOf(pid int, inherited identity) identity {
	var id identity
	for variable := range strings.SplitSeq(procFile(pid, "environ"), "\x00") {
		switch name, value, _ := strings.Cut(variable, "="); name {
		case "LOCAL_RANK":
			id.localRank = value
		case "WORLD_SIZE":
			id.world = value
		case "TORCHELASTIC_ERROR_FILE":
			id.errorFile = value
		}
	}
	if id.localRank == "" || id.localRank == "-1" { // frameworks read -1 as "not a worker"
		return inherited
	}
	return id
}

// Workers returns the processes, among root and its descendants, that should receive a default checkpoint signal. For
// each worker, these are the topmost processes that handle it on purpose. Launchers such as torchrun are skipped,
// because they respond to a signal by tearing down their workers.
func Workers(root int, signal syscall.Signal) ([]Ref, error) {
	return findWorkers(root, signal, deliberate)
}

// WorkersForExplicitSignal is Workers for a signal that the user chose. If Workers fails, it
// also accepts handlers whose purpose is unknown, such as those of Go programs.
func WorkersForExplicitSignal(root int, signal syscall.Signal) ([]Ref, error) {
	if workers, err := Workers(root, signal); !errors.Is(err, ErrUnhandled) {
		return workers, err
	}
	return findWorkers(root, signal, doubtful)
}

func findWorkers(root int, signal syscall.Signal, required confidence) ([]Ref, error) {
	top, err := Read(root)
	if err != nil {
		return nil, err
	}
	descendants, err := Descendants(root)
	if err != nil {
		return nil, err
	}
	workers, rootID := workersByIdentity(append([]Stat{top}, descendants...), signal, required)
	rootIsLauncher := false
	rootRank := cmp.Or(rootID.localRank, "0") // a command with several GPUs may have no local rank
	for id := range workers {
		// Lightning's first process starts the other workers and remains worker 0.
		startedByRoot := id != rootID && (id.errorFile != rootID.errorFile || id.localRank == rootRank)
		rootIsLauncher = rootIsLauncher || startedByRoot
	}
	if rootIsLauncher {
		delete(workers, rootID)
	}
	var handlers []Ref
	for _, w := range workers {
		switch {
		case len(w.handlers) > 0:
			handlers = append(handlers, w.handlers...)
		case w.doubt != "":
			return nil, fmt.Errorf("%w %s for certain: %s; set the checkpoint signal explicitly to send it anyway",
				ErrUnhandled, unix.SignalName(signal), w.doubt)
		default:
			return nil, fmt.Errorf("%w %s", ErrUnhandled, unix.SignalName(signal))
		}
	}
	return handlers, nil
}

// worker describes the processes that share an identity.
type worker struct {
	handlers []Ref
	doubt    string // why the first doubtful handler is doubtful
}

// workersByIdentity groups the processes of a tree, which lists parents first, by identity. It also returns the
// identity of the root.
func workersByIdentity(tree []Stat, signal syscall.Signal, required confidence) (map[identity]worker, identity) {
	workers := make(map[identity]worker)
	ids := make(map[int]identity)
	covered := make(map[int]bool)
	for _, p := range tree {
		parent := ids[p.Parent]
		id := identityOf(p.PID, parent)
		if covered[p.Parent] && id != parent && id.errorFile == parent.errorFile && handlerOf(p.PID, signal).confidence < required {
			id = parent // a subprocess of a worker that has changed its own environment
		}
		ids[p.PID] = id
		covered[p.PID] = covered[p.Parent] && id == parent
		if covered[p.PID] {
			continue
		}
		w := workers[id]
		h := handlerOf(p.PID, signal)
		if h.confidence == doubtful && isGoOrNodeProgram(p, tree) {
			h.confidence = deliberate
		}
		if isMPILauncher(p.PID) {
			// Only the launcher reaches other nodes. A collective save by the local ranks would hang.
			h = mpiHandler(p.PID, tree, signal)
			covered[p.PID] = true
		}
		if h.confidence >= required {
			covered[p.PID] = true
			w.handlers = append(w.handlers, Ref{PID: p.PID, Started: p.Started})
		}
		w.doubt = cmp.Or(w.doubt, h.doubt)
		workers[id] = w
	}
	return workers, ids[tree[0].PID]
}
