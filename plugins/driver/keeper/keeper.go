package keeper

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/portrange"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/plugins/driver/cgroup"
	"github.com/gangd/gangd/plugins/driver/keeper/checkpoints"
	"github.com/gangd/gangd/plugins/driver/keeper/gpus"
	"github.com/gangd/gangd/plugins/driver/keeper/hooks"
	"github.com/gangd/gangd/plugins/driver/keeper/independence"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/keeper/models"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
)

// Argument, as the program's first argument, selects Main. The second argument is the lane's directory.
const Argument = "keeper"

// LockFD is the file descriptor at which a keeper inherits its lane's lock.
const LockFD = 3

const (
	maxQueuedReports = 4096
	maxQueuedOrders  = 64
	maxQueuedEvents  = 1024
	// finalReportsTimeout limits the wait for the last reports to reach gangd.
	finalReportsTimeout = time.Second
	// flushTimeout limits the wait for the last output and task events to reach Nomad.
	flushTimeout = 500 * time.Millisecond
)

var bootID = sync.OnceValue(link.BootID)

// keeper connects a lane's state machine to the node and to gangd: it feeds events to the machine, and performs the
// resulting actions. Only the loop uses the machine. Other goroutines post events, and read the state that the loop
// publishes.
type keeper struct {
	dir   lane.Dir
	cfg   lane.Config
	log   hclog.Logger
	self  lane.Keeper
	ports map[string]uint32
	// rendezvous is the port reserved for load_together. It is nil without that setting.
	rendezvous *portrange.Reservation
	// localHost is true if the host has no writable network mount.
	localHost bool
	output    *output
	journal   *journal
	queue     *link.Queue
	relay     *relay
	gate      writeGate
	orders    chan *linkpb.KeeperOrder
	events    chan machine.Event
	signals   chan os.Signal
	// unlinked is closed when the link to gangd has ended permanently.
	unlinked chan struct{}
	ended    chan struct{} // closed when exit is set
	exit     lane.Exit
	requests sync.WaitGroup // control requests in progress
	// handOverMu is held while a run's files are moved to the spool, because the lane can close concurrently.
	handOverMu  sync.Mutex
	runCleanups sync.WaitGroup // removals of earlier runs' files

	openNVML      func() (gpus.NVML, error)
	hooks         *launch.Chain
	parking       *models.Parking
	downloads     *hooks.Downloads
	checkpoints   *checkpoints.Uploader
	independence  *independence.Hook
	ranks         *ranks
	extraCommands *extraCommands
	resetter      *resetter

	// Only the keeper's loop uses the fields from here to failedMillis.
	machine                *machine.Machine
	cancelRun, cancelStore context.CancelFunc
	freezer                freezer
	lastCancel             *linkpb.Cancel
	// failedMillis is the Unix time at which a rank of the current run failed, or 0.
	failedMillis int64

	mu            sync.Mutex // guards the machine's published state, below
	hello         *linkpb.Admit
	wasAdmitted   bool
	replayReports []*linkpb.KeeperReport
	// loggedDrops is the number of dropped reports that have been logged so far.
	loggedDrops int
}

// Main runs a keeper process, and returns its exit code.
func Main(directory string) int {
	log := newLogger(os.Stderr)
	// A keeper must survive a closed terminal, a broken pipe and the death of its parent.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE, syscall.SIGHUP)
	dir := lane.Dir(filepath.Clean(directory))
	lock, err := dir.Inherit(LockFD)
	if err != nil {
		log.Error("keeper failed to start", "error", err)
		return 1
	}
	defer lock.Close()
	k, err := newKeeper(dir, log)
	if err == nil {
		err = k.run()
	}
	if err != nil {
		log.Error("keeper failed", "error", err)
		exit := lane.Exit{Code: 1, Message: fmt.Sprintf("the lane's keeper failed: %v", err), At: time.Now()}
		if err := dir.SetExit(exit); err != nil {
			log.Error("failed to record the lane's exit status", "error", err)
		}
		return 1
	}
	return 0
}

// newKeeper returns a keeper that is ready to request admission.
func newKeeper(dir lane.Dir, log hclog.Logger) (*keeper, error) {
	cfg, err := dir.Config()
	if err != nil {
		return nil, err
	}
	ref, err := process.Find(os.Getpid())
	if err != nil {
		return nil, err
	}
	log = log.With("lane", cfg.Lane)
	k := &keeper{
		dir: dir, cfg: cfg, log: log, output: newOutput(dir, cfg, log), journal: newJournal(log), ports: reservedPorts(cfg.Env),
		self:      lane.Keeper{Ref: ref, StartedAt: time.Now()},
		localHost: process.OnLocalDisks("/"),
		queue:     link.NewQueue(maxQueuedReports),
		orders:    make(chan *linkpb.KeeperOrder, maxQueuedOrders),
		events:    make(chan machine.Event, maxQueuedEvents),
		signals:   make(chan os.Signal, 1),
		ended:     make(chan struct{}), unlinked: make(chan struct{}),
		extraCommands: new(extraCommands),
		cancelRun:     func() {}, cancelStore: func() {},
	}
	k.relay = newRelay(k.queue.Put)
	k.machine = machine.New(cfg, time.Now())
	k.openNVML = gpus.Opener(cfg.Node, log)
	if cfg.LoadTogether { // this cannot be a hook, because gangd needs the port to admit the lanes
		k.rendezvous, err = cfg.Node.Ports.Reserve(context.Background())
	}
	return k, err
}

// setUp creates the lane's cgroups, and the parts that start its processes.
func (k *keeper) setUp() error {
	user, err := k.cfg.Credential()
	if err != nil {
		return err
	}
	hierarchies := cgroup.Detect()
	k.self.Group, err = hierarchies.Create(k.dir.Name(), k.cfg.Limits())
	if err != nil {
		k.log.Warn("cgroup support is incomplete; also tracking processes by ancestry", "mode", hierarchies.Mode(), "error", err)
		k.journal.record(time.Now(), machine.EmitTaskEvent{Message: "The lane runs without some of its limits: " + strings.ReplaceAll(err.Error(), "\n", "; ")})
	}
	spawner, err := process.NewSpawner(k.self.Group)
	if err == nil && k.cfg.PrivateNetwork { // this cannot be a hook, because Nomad's commands can start before the hooks run
		err = spawner.IsolateNetwork()
	}
	k.hooks = launch.NewChain(k.dir, k.cfg, user, k.log, k.assemble(spawner)...)
	k.resetter = &resetter{hooks: k.hooks, ranks: k.ranks}
	return err
}

func (k *keeper) post(e machine.Event) { k.events <- e }

// run runs the keeper. It returns when the lane has ended and its exit is recorded.
func (k *keeper) run() error {
	ctx, cancel := context.WithCancel(blob.WithWriteGate(context.Background(), k.gate.wait))
	defer cancel()
	k.publish()
	k.queue.Replay(k.replay)
	// Admission waits for Consul, and joining a cgroup waits for the kernel, so the two run concurrently. Orders are
	// queued until the loop starts.
	go func() {
		defer close(k.unlinked)
		cfg := link.ClientConfig{
			Resolver: resolver(k.cfg.Node), Credentials: k.cfg.Node.Credentials, Log: k.log, Exec: k.serveExec,
			DialRelay: func() (net.Conn, error) { return net.Dial("unix", lane.RelaySocket(filepath.Dir(string(k.dir)))) },
		}
		link.RunKeeper(ctx, cfg, k.admitMessage, k.queue, k.orders)
	}()
	if err := k.setUp(); err != nil {
		return err
	}
	control, err := listenControl(k.dir)
	if err != nil {
		return err
	}
	if err := k.dir.SetKeeper(k.self); err != nil {
		return errors.Join(err, control.Close())
	}
	go k.serveControl(ctx, control)
	go k.output.run(ctx)
	go k.watchThrottling(ctx)
	go k.watchProgress(ctx)
	k.log.Info("keeper started", "pid", k.self.PID, "allocation", k.cfg.AllocID)
	exit := k.loop(ctx)
	return k.shutDown(ctx, func() { control.Close(); cancel() }, exit)
}

// resolver returns a resolver that finds gangd at the configured addresses, or in Consul.
func resolver(n lane.Node) link.Resolver {
	resolvers := []link.Resolver{link.Static(n.GangdAddresses)}
	if n.ConsulAddress != "" {
		resolvers = append(resolvers, link.ConsulCatalog(n.ConsulAddress, n.ConsulToken))
	}
	return link.Chain(resolvers...)
}

// loop feeds events to the machine and performs its actions, until the machine finishes.
func (k *keeper) loop(ctx context.Context) lane.Exit {
	signal.Notify(k.signals, syscall.SIGTERM, syscall.SIGINT)
	timer := time.NewTimer(0)
	for {
		var e machine.Event
		select {
		case e = <-k.events:
		case order := <-k.orders:
			if follow := order.GetFollowLog(); follow != nil {
				k.output.gangLog.follow(follow, k.queue.Put)
				continue
			}
			k.markUnflushed(order.GetRun())
			e = machine.Ordered{Order: order}
			if cancel := order.GetCancel(); cancel != nil {
				k.lastCancel = cancel
			}
		case s := <-k.signals:
			e = machine.Stopped{Reason: fmt.Sprintf("the keeper received %s", unix.SignalName(s.(syscall.Signal))), Grace: k.cfg.KillGrace, Signal: syscall.SIGTERM}
		case <-timer.C:
			e = machine.Tick{}
		}
		e = maskEvent(k.output.secrets.Load(), e)
		if machine.IsStop(e) && !k.cfg.Resident() {
			e = machine.Stopping{Cause: e, Exited: k.ranks.exitedRanks()}
		}
		now := time.Now()
		if k.machine.State() == linkpb.LaneState_LANE_STATE_LOADING {
			k.output.gangLog.observeStartup(e)
		}
		actions := k.machine.Apply(now, e)
		k.reportDiskPressure(ctx, now, actions)
		k.handOver(actions)
		actions = k.resetLane(actions)
		k.recordExit(now, actions)
		k.publish() // the new state must be visible before any report of the change reaches gangd
		for _, a := range actions {
			if f, ok := a.(machine.Finish); ok {
				k.relay.flush(now, true)
				return f.Exit
			}
			k.output.gangLog.observe(ctx, a)
			k.parking.Perform(ctx, a, k.hooks.Latest().Task().User)
			k.perform(ctx, now, a)
		}
		k.relay.flush(now, false)
		timer.Reset(k.nextTick(now))
	}
}

func (k *keeper) nextTick(now time.Time) time.Duration {
	next := now.Add(time.Hour)
	for _, due := range []time.Time{k.machine.Deadline(), k.relay.due()} {
		if !due.IsZero() && due.Before(next) {
			next = due
		}
	}
	return max(next.Sub(now), 0)
}

// perform executes one action of the machine. A slow action runs in the background, and posts its result as an event.
func (k *keeper) perform(ctx context.Context, now time.Time, a machine.Action) {
	switch a := a.(type) {
	case machine.Report:
		k.relay.send(now, a.KeeperReport)
	case machine.EmitTaskEvent:
		k.log.Info(a.Message)
		k.output.writeNotice(now, a.Message)
		a.Message = gang.WithoutQuotes(a.Message) // remove quoted program output: Nomad shows task events to users who may not read logs
		k.journal.record(now, a)
	case machine.Prepare:
		go func() { k.post(machine.Prepared{Err: k.prepare(ctx, a)}) }()
	case machine.Prefetch:
		wait := k.downloads.Prefetch(ctx, a, k.hooks.Latest().Task())
		go func() { k.post(machine.Prefetched{Run: a.Run, Err: wait()}) }()
	case machine.DiscardPrefetch:
		k.downloads.Prefetch(ctx, machine.Prefetch{}, k.hooks.Latest().Task())
	case machine.Dispatch:
		k.relay.startRun(now, a.Run)
		ctx, k.cancelRun = context.WithCancel(ctx)
		go k.startRun(ctx, a)
	case machine.Store:
		k.stopRun()
		ctx, k.cancelStore = context.WithCancel(ctx)
		go func() { k.post(k.store(ctx, a)) }()
	case machine.Broadcast:
		k.ranks.broadcast(a.Message)
	case machine.RequestCheckpoint:
		k.ranks.broadcast(a.Order)
	case machine.Upload:
		k.checkpoints.Upload(ctx, a)
	case machine.CancelUploads:
		k.checkpoints.CancelUploads(a)
		if a.Commits && k.cfg.Resident() {
			k.cancelStore()
		}
	case machine.Collect:
		k.checkpoints.Collect(ctx, a, k.ranks.processes())
	case machine.Release:
		k.checkpoints.Release(a)
	case machine.Commit:
		k.checkpoints.Commit(ctx, a)
	case machine.CancelRun:
		k.ranks.broadcast(runner.Cancel{Attempt: a.Attempt})
	case machine.KillRun:
		go func() {
			k.post(machine.RunKilled{Attempt: machine.AttemptOf(a.Run), Err: k.ranks.stop(ctx, a.Grace)})
		}()
	case machine.Clear:
		k.stopRun()
		k.cancelStore() // only releases the context's resources
		k.runCleanups.Go(k.hooks.CleanUpRun)
	case machine.Pause:
		k.pause(a)
	case machine.Resume:
		k.resume(a)
	case machine.Terminate:
		k.freezer.killStopped()
		k.checkpoints.Resume()
		k.ranks.terminate(ctx, a.Signal, a.Grace, func() {
			k.checkpoints.Close() // gangd deletes a gang's checkpoints once its lanes have closed
			k.post(machine.ProcessesGone{})
		})
	}
}

// publish makes the machine's current state visible to other goroutines.
func (k *keeper) publish() {
	k.gate.openUntil(k.machine.WritableUntil())
	hello := k.machine.Hello()
	hello.Protocol = link.Protocol
	hello.DefersLogs = true
	hello.Resets = k.cfg.Resettable()
	hello.Lane = k.cfg.Lane
	hello.Allocation = k.cfg.AllocID
	hello.NomadNode = k.cfg.NodeID
	hello.NomadJob = k.cfg.JobID
	hello.NomadNamespace = k.cfg.Namespace
	hello.GpuUuids = k.cfg.UUIDs()
	hello.BootId = bootID()
	hello.KeeperPid = int32(k.self.PID)
	hello.Address = k.cfg.Node.AdvertiseAddress
	hello.Ports = k.ports
	hello.LocalHost = k.localHost
	if k.rendezvous != nil {
		hello.RendezvousPort = uint32(k.rendezvous.Port)
	}
	replayReports := k.machine.Replay()
	k.mu.Lock()
	defer k.mu.Unlock()
	k.hello = hello
	k.replayReports = replayReports
	isOpen := hello.State > linkpb.LaneState_LANE_STATE_NEW && hello.State < linkpb.LaneState_LANE_STATE_CLOSING
	k.wasAdmitted = k.wasAdmitted || isOpen
}

func (k *keeper) admitMessage() *linkpb.Admit {
	k.mu.Lock()
	defer k.mu.Unlock()
	return proto.CloneOf(k.hello)
}

// replay returns the reports that gangd may have missed. It is called at the start of each stream. It also logs how
// many reports were lost because the queue overflowed while there was no stream.
func (k *keeper) replay() []*linkpb.KeeperReport {
	k.mu.Lock()
	defer k.mu.Unlock()
	if totalDropped := k.queue.Dropped(); totalDropped > k.loggedDrops {
		k.log.Warn("dropped reports to gangd: the queue is full", "dropped", totalDropped-k.loggedDrops, "limit", maxQueuedReports)
		k.loggedDrops = totalDropped
	}
	return k.replayReports
}

var stateNames = map[linkpb.LaneState]string{
	linkpb.LaneState_LANE_STATE_NEW:     "waiting for admission",
	linkpb.LaneState_LANE_STATE_LOADING: "loading",
	linkpb.LaneState_LANE_STATE_IDLE:    "idle",
	linkpb.LaneState_LANE_STATE_BUSY:    lane.StateBusy,
	linkpb.LaneState_LANE_STATE_CLOSING: lane.StateClosing,
}

func (k *keeper) status() lane.Status {
	hello := k.admitMessage()
	pids := []int{}
	for _, child := range k.ranks.processes() {
		pids = append(pids, child.PID)
	}
	return lane.Status{
		Keeper: k.self, Lane: k.cfg.Lane, State: stateNames[hello.GetState()],
		Gang: hello.GetGang(), Attempt: hello.GetAttempt(), PIDs: pids,
	}
}

// shutDown sends the last reports to gangd, flushes the output and task events, and records the lane's exit.
func (k *keeper) shutDown(ctx context.Context, stop context.CancelFunc, exit lane.Exit) error {
	if event := gang.WithoutQuotes(exit.Message); event != exit.Message { // the message becomes a task event
		k.output.writeNotice(time.Now(), exit.Message)
		exit.Message = event
	}
	var laneCleanup sync.WaitGroup
	laneCleanup.Go(k.hooks.CleanUpLane) // the driver plugin deletes the files of an unfinished run
	k.awaitFinalReports()
	k.output.gangLog.flush()
	laneCleanup.Wait() // Nomad gives the memory to the next task once this one has exited
	flushCtx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	k.output.flush(flushCtx)
	k.journal.flush(flushCtx)
	exit.Events = k.journal.unread()
	err := k.dir.SetExit(exit)
	k.exit = exit
	close(k.ended)
	stop()
	served := make(chan struct{})
	go func() {
		k.requests.Wait()
		close(served)
	}()
	select {
	case <-served:
	case <-time.After(flushTimeout):
	}
	k.log.Info("keeper exiting", "code", exit.Code, "message", exit.Message)
	return err
}

// awaitFinalReports waits until gangd has received the last reports, for at most finalReportsTimeout. If the reports
// include a successful run, the timeout starts only when the keeper is stopped, because losing them would repeat the
// work.
func (k *keeper) awaitFinalReports() {
	k.queue.Close()
	limit := time.NewTimer(finalReportsTimeout)
	defer limit.Stop()
	if k.machine.HoldsResult() {
		limit.Stop()
	}
	for {
		select {
		case <-k.unlinked:
			return
		case <-k.orders: // the lane has closed, so orders are discarded
		case e := <-k.events:
			if _, stopped := e.(machine.Stopped); stopped {
				limit.Reset(finalReportsTimeout)
			}
		case <-k.signals:
			limit.Reset(finalReportsTimeout)
		case <-limit.C:
			return
		}
	}
}

// reservedPorts returns the ports that Nomad has reserved for the lane's gang, by label.
func reservedPorts(env map[string]string) map[string]uint32 {
	ports := make(map[string]uint32)
	for name, value := range env {
		if label, isPort := strings.CutPrefix(name, gang.PortPrefix); isPort {
			if port, err := strconv.ParseUint(value, 10, 16); err == nil {
				ports[label] = uint32(port)
			}
		}
	}
	return ports
}
