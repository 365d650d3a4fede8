// Package independence finds out whether a member's program ran without any connection from the other members. If so,
// it describes the program's files, and the leader compares them with those of the other members.
//
// Any doubt counts as a connection, because a correct job must get no warning.
package independence

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/internal/store/dirtar"
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
	"github.com/gangd/gangd/plugins/driver/spool"
)

// listTimeout limits how long the search for files delays the lane.
const listTimeout = 200 * time.Millisecond

// Hook watches the connections of a gang whose command runs once on each of several members.
type Hook struct {
	launch.RunOnly
	// Processes lists the lane's processes.
	Processes func() []int

	current atomic.Pointer[watchedRun] // nil if the latest run is not watched
}

type watchedRun struct {
	watcher *watcher
	alloc   allocdir.Dir
	// comparesCheckpoints is false if each member's checkpoint directory is stored under a name of its own.
	comparesCheckpoints bool
}

func (h *Hook) PrepareRun(ctx context.Context, d *launch.RunDraft) error {
	h.current.Store(nil)
	hidesProcesses := d.Lane.LauncherLen > 0 // a container engine may start them outside the lane
	if d.Lane.Resident() || hidesProcesses || d.Lane.Processes != taskconfig.PerNode || d.Run.GetWorld() < 2 {
		return nil
	}
	w := &watcher{processes: h.Processes, evidence: newEvidence(uint16(d.MasterPort))}
	layout := machine.CheckpointSettings(d.Lane, d.Run).Layout
	h.current.Store(&watchedRun{watcher: w, alloc: d.Lane.AllocDir, comparesCheckpoints: layout != gang.LayoutPerRank})
	go w.run(ctx)
	return nil
}

// Files returns the fingerprints of the largest files of the run that has just ended, or nil if another member may
// have connected to it. It must be called before the files leave the lane.
func (h *Hook) Files() []*linkpb.FileFingerprint {
	run := h.current.Load()
	if run == nil || run.watcher.sample() {
		return nil
	}
	dirs, err := spool.RegisteredDirs(run.alloc)
	if err != nil {
		return nil
	}
	return fingerprints(slices.DeleteFunc(dirs, func(d taskdir.OutputDir) bool {
		return !d.Delivered() || d.Kind == taskdir.KindCheckpoint && !run.comparesCheckpoints
	}))
}

func fingerprints(dirs []taskdir.OutputDir) (files []*linkpb.FileFingerprint) {
	ctx, cancel := context.WithTimeout(context.Background(), listTimeout)
	defer cancel()
	listing := taskdir.ListOutput(ctx, dirs, nil)
	defer listing.Close()
	entries := slices.DeleteFunc(slices.Clone(listing.Entries), func(e *dirtar.Entry) bool { return !e.Type.IsRegular() })
	slices.SortStableFunc(entries, func(a, b *dirtar.Entry) int { return cmp.Compare(b.Bytes, a.Bytes) })
	for _, e := range entries[:min(len(entries), gang.MaxFingerprints)] {
		if fingerprint, err := e.Fingerprint(); err == nil {
			files = append(files, &linkpb.FileFingerprint{Name: strings.ToValidUTF8(e.Name, "?"), Fingerprint: fingerprint})
		}
	}
	return files
}
