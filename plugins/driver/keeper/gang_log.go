package keeper

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/ranklog"
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/keeper/mask"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/spool"
)

const (
	// maxLogUploads limits the logs held in memory while the blob store is slow.
	maxLogUploads = 8
	// logFlushTimeout limits how long a closing lane holds its GPUs to upload logs. The driver plugin uploads the rest.
	logFlushTimeout = 2 * time.Second
)

// gangLog stores the output of a lane's ranks as the log of the gang that is using the lane.
type gangLog struct {
	log hclog.Logger
	// alloc is the allocation directory. Log segments wait there for their upload, until they are moved to the spool
	// of laneDir.
	alloc       allocdir.Dir
	laneDir     lane.Dir
	uploadGroup sync.WaitGroup

	// Only the keeper's loop uses the next three fields. An upload's context ends when the upload does.
	uploads   []logUpload
	storeURL  string
	openStore func(context.Context) (*blob.Store, error)

	mu     sync.Mutex
	taps   map[*tap]logSource
	run    *linkpb.Run     // nil between runs
	writer *ranklog.Writer // nil unless the run is logged
	// switched is true once the lane has switched models. A rank's ModelError may then come from a background load,
	// which is not the gang's failure.
	switched bool
	// followedUntil is the time until which the log is uploaded promptly, because a client is following it. It
	// applies to later runs too, because gangd tracks it for the lane and not for the gang.
	followedUntil time.Time
}

type logSource struct {
	local int
	kind  gang.LogKind
}

type logUpload struct {
	ctx    context.Context
	cancel context.CancelFunc
}

func newGangLog(log hclog.Logger, alloc allocdir.Dir, laneDir lane.Dir) *gangLog {
	return &gangLog{log: log, alloc: alloc, laneDir: laneDir, taps: make(map[*tap]logSource)}
}

// attach starts copying a pipe into the logs of the current run and later ones.
func (g *gangLog) attach(pipe syscall.RawConn, secrets *mask.Secrets, from logSource) *tap {
	g.mu.Lock()
	defer g.mu.Unlock()
	t := newTap(pipe, secrets, g.destination(from))
	g.taps[t] = from
	return t
}

func (g *gangLog) detach(t *tap) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.taps, t)
	t.close()
}

func (g *gangLog) destination(from logSource) io.WriteCloser {
	if g.writer == nil {
		return discardLog{}
	}
	return g.writer.Stream(int(g.run.GetFirstRank())+from.local, from.kind)
}

// writeNotice adds a line from the keeper to the first rank's standard error.
func (g *gangLog) writeNotice(message string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.writer != nil {
		g.writer.Event(int(g.run.GetFirstRank()), gang.LogStderr, "gangd: "+message)
	}
}

// follow makes the log upload promptly for the duration in the order. It calls report once the output so far is in
// the blob store.
func (g *gangLog) follow(order *linkpb.FollowLog, report func(*linkpb.KeeperReport)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.followedUntil = time.Now().Add(time.Duration(order.GetForMillis()) * time.Millisecond)
	confirm := func() {
		report(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_LogStored{LogStored: new(linkpb.LogStored)}})
	}
	if g.writer == nil {
		confirm()
		return
	}
	g.writer.Follow(g.followedUntil, confirm)
}

// observe updates the log for an action of the machine. It must be called before the action is performed.
func (g *gangLog) observe(ctx context.Context, a machine.Action) {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch a := a.(type) {
	case machine.Prepare:
		g.switchTo(ctx, a.For)
	case machine.BeginSwitch:
		g.switched = true
		g.switchTo(ctx, a.Run)
	case machine.Dispatch:
		g.switchTo(ctx, a.Run)
	case machine.LogExit:
		if kind, text := describeExit(machine.ExitReport(a.Exited)); g.writer != nil {
			g.writer.Event(int(g.run.GetFirstRank())+a.Local, kind, text)
		}
	case machine.Report:
		if g.writer != nil {
			g.recordFailure(a.KeeperReport)
		}
		idleAfterFailedSwitch := a.GetSwitchFailed() != nil && !a.GetSwitchFailed().GetClosing()
		if a.GetEnded() != nil || a.GetClosed() != nil || idleAfterFailedSwitch {
			g.switchTo(ctx, nil)
		}
	}
}

// observeStartup logs which rank failed while the runner was loading. The machine's own report of that failure names
// only the lane.
func (g *gangLog) observeStartup(e machine.Event) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.writer == nil {
		return
	}
	switch e := e.(type) {
	case machine.Exited:
		kind, text := describeExit(machine.ExitReport(e))
		g.writer.Event(int(g.run.GetFirstRank())+e.Local, kind, text)
	case machine.RankMessage:
		f, failed := e.Message.(runner.Failure)
		if m, ok := e.Message.(runner.ModelError); ok && !g.switched && m.Class != runner.ClassTooLarge && m.Class != runner.ClassWake {
			f.Class = m.Class
			f.Message = m.Message
			failed = true
		}
		if failed {
			g.writer.Event(int(g.run.GetFirstRank())+e.Local, gang.LogFailed, machine.Clip(f.Class+": "+f.Message, machine.MaxMessageBytes))
		}
	}
}

// switchTo completes the current log, and starts the log of run, which may be nil.
func (g *gangLog) switchTo(ctx context.Context, run *linkpb.Run) {
	if machine.AttemptOf(run) == machine.AttemptOf(g.run) {
		return
	}
	if g.writer != nil {
		g.writer.Close()
	}
	g.run = run
	g.writer = nil
	if run.GetLogPrefix() != "" {
		g.writer = ranklog.NewWriter(run.GetLogPrefix(), int(run.GetFirstRank()))
		if time.Now().Before(g.followedUntil) {
			g.writer.Follow(g.followedUntil, func() {})
		}
		g.startUpload(ctx, run, g.writer)
	}
	for t, from := range g.taps {
		t.redirect(g.destination(from))
	}
}

func (g *gangLog) startUpload(ctx context.Context, run *linkpb.Run, w *ranklog.Writer) {
	if url := run.GetBlobUrl(); g.openStore == nil || url != g.storeURL {
		g.storeURL = url
		g.openStore = lazyStore(url)
	}
	g.uploads = slices.DeleteFunc(g.uploads, func(u logUpload) bool { return u.ctx.Err() != nil })
	if len(g.uploads) >= maxLogUploads {
		g.uploads[0].cancel()
	}
	ctx, cancel := context.WithCancel(ctx)
	g.uploads = append(g.uploads, logUpload{ctx, cancel})
	open := g.openStore
	spooled := spool.Log{BlobURL: run.GetBlobUrl(), Prefix: run.GetLogPrefix()}
	if spooled.Register(g.alloc) == nil { // otherwise the log is buffered only in memory
		w.SaveTo(spooled.Dir)
	}
	g.uploadGroup.Go(func() {
		defer cancel()
		defer os.RemoveAll(spooled.Dir)
		store, err := open(ctx)
		if err == nil && w.Run(ctx, store) != nil { // Run retries every upload but the last
			err = w.Run(blob.WithOutageWait(ctx, func(error) {}), store)
		}
		unsaved, found := w.Unsent()
		if !found {
			return
		}
		spooled.Segments = unsaved
		if keepErr := spool.KeepLog(g.alloc, g.laneDir, spooled); keepErr != nil {
			g.log.Warn("failed to store a gang's log", "gang", run.GetGang(), "attempt", run.GetAttempt(), "error", errors.Join(err, keepErr))
		}
	})
}

// lazyStore opens a store on first use and keeps it, so that short gangs share its connections.
func lazyStore(url string) func(context.Context) (*blob.Store, error) {
	var mu sync.Mutex
	var store *blob.Store
	return func(ctx context.Context) (_ *blob.Store, err error) {
		mu.Lock()
		defer mu.Unlock()
		if store == nil {
			store, err = blob.Open(blob.WithOutageWait(ctx, func(error) {}), url)
		}
		return store, err
	}
}

func (g *gangLog) recordFailure(r *linkpb.KeeperReport) {
	switch e, exit := r.GetError(), r.GetRankExit(); {
	case e.GetClass() == runner.ClassPeerLost:
		g.writer.Event(int(e.GetRank()), gang.LogPeerLost, e.GetMessage())
	case e != nil:
		g.writer.Event(int(e.GetRank()), gang.LogFailed, gang.RankErrorText(e.GetClass(), e.GetMessage()))
	case exit != nil:
		kind, text := describeExit(exit)
		g.writer.Event(int(exit.GetRank()), kind, text)
	case r.GetSwitchFailed() != nil && !r.GetSwitchFailed().GetClosing(): // otherwise LaneClosed repeats it
		g.writer.Event(int(g.run.GetFirstRank()), gang.LogFailed, r.GetSwitchFailed().GetMessage())
	case r.GetClosed().GetRunnerFailed():
		g.writer.Event(int(g.run.GetFirstRank()), gang.LogFailed, r.GetClosed().GetReason())
	}
}

func describeExit(exit *linkpb.RankExit) (gang.LogKind, string) {
	switch signal := syscall.Signal(exit.GetSignal()); {
	case exit.GetOutOfMemory():
		return gang.LogKilled, "OOM-killed"
	case signal == 0:
		return gang.LogFailed, fmt.Sprintf("exited with code %d", exit.GetExitCode())
	case signal == syscall.SIGABRT: // NCCL aborts the process when a peer fails
		return gang.LogFailed, "aborted"
	default:
		return gang.LogKilled, fmt.Sprintf("received signal %d (%v)", int(signal), signal)
	}
}

// flush finishes the uploads of a closed lane.
func (g *gangLog) flush() {
	defer time.AfterFunc(logFlushTimeout, func() {
		for _, u := range g.uploads {
			u.cancel()
		}
	}).Stop()
	g.uploadGroup.Wait()
}
