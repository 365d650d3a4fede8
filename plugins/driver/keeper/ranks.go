package keeper

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/fleet/weights/cache"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/portrange"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/driver/cgroup"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
)

const (
	// drainTimeout is how long the rest of a dead rank's output is awaited; a
	// child of its may hold the pipe open.
	drainTimeout = 200 * time.Millisecond
	// drainLimit applies instead while lines still arrive, as from a filter behind `exec > >(...)`.
	drainLimit = 2 * time.Second
	// partingTimeout is how long a rank that closed its socket may take to end.
	partingTimeout = 2 * time.Second
)

// Directories of a runner, below the task's.
const (
	outputDir     = "local/output"
	checkpointDir = "local/checkpoints"
)

var (
	errEnding = errors.New("the lane is closing")
)

// ranks are the runner's processes and their sockets.
type ranks struct {
	dir     lane.Dir
	cfg     lane.Config
	user    *process.Credential
	group   cgroup.Group
	spawner *process.Spawner
	output  *output
	gpus    func() (gpuUsage, error) // opens NVML
	post    func(machine.Event)
	log     hclog.Logger

	pins       atomic.Pointer[pinLeases]
	overridden atomic.Pointer[rankProgram]  // nil unless the gang has overrides
	jobspec    atomic.Pointer[gang.Jobspec] // nil unless the gang is a translated Nomad job
	// isolatedEnv is nil until isolate has succeeded. That also publishes user, which it may set.
	isolatedEnv atomic.Pointer[map[string]string]
	cgroupView  atomic.Int32 // a gpuView
	localities  atomic.Pointer[[]rankLocality]

	models laneModels
	spawns spawns
	// mpi is nil unless a program with protocol "none" runs.
	mpi          atomic.Pointer[mpiRun]
	allocMounted atomic.Bool
	masterPort   atomic.Pointer[portrange.Reservation] // of the latest run as member 0

	uploads, commits transfers
	// committing keeps a commit from overlapping the pruning that follows the previous one.
	committing sync.Mutex
	// checkpointDirs is nil unless a program with protocol "none" runs.
	checkpointDirs atomic.Pointer[checkpointDirs]
	// storing is true while the result is being uploaded.
	storing atomic.Bool
	// releaseBarrier belongs to the keeper's loop, which sends on it once to let a collection upload.
	releaseBarrier  chan machine.Release
	downloadedBytes atomic.Int64
	downloading     *download // the latest; guarded by mu

	mu       sync.Mutex
	children map[int]*process.Child // by local rank
	conns    map[int]*runner.Conn
	ending   *terminator
	dead     map[int]bool // those that had ended by themselves when the others were told to
}

// prepare answers the action prepare.
func (r *ranks) prepare(ctx context.Context, a machine.Prepare) error {
	run := a.For
	if err := r.acquirePins(run); err != nil {
		return err
	}
	if len(run.GetPins()) > 0 {
		go r.watchPins(ctx)
	}
	r.prepareModels(a)
	if err := r.isolate(run); err != nil {
		return err
	}
	if err := r.applyOverrides(r.awaitStore(ctx, run, false), run); err != nil {
		return err
	}
	if err := r.prepareContainer(); err != nil {
		return err
	}
	if err := r.awaitGPUs(ctx); err != nil {
		return err
	}
	r.cgroupView.Store(int32(r.confine()))
	r.warnOfReplacedEnv()
	r.warnOfLimits()
	for _, name := range []string{outputDir, checkpointDir} {
		if err := makeDir(r.cfg.TaskDir, name, r.user); err != nil {
			return err
		}
	}
	if r.cfg.Protocol == taskconfig.ProtocolNone {
		return nil
	}
	r.locate("/")
	for local := range r.cfg.Ranks() {
		if err := r.startResident(ctx, local); err != nil {
			return err
		}
	}
	return nil
}

// warn reports a problem of the template in the logs of the keeper, the lane and the current gang.
func (r *ranks) warn(message string) {
	r.log.Warn(message)
	r.output.note(time.Now(), message)
	r.output.gangLog.note(message)
}

// startResident starts a rank that speaks the protocol.
func (r *ranks) startResident(ctx context.Context, local int) error {
	path := r.dir.RunnerSocket(local)
	listener, err := runner.Listen(path)
	if err != nil {
		return err
	}
	if r.user != nil {
		if err := os.Lchown(path, r.user.UID, r.user.GID); err != nil {
			return errors.Join(fmt.Errorf("give rank %d its socket: %w", local, err), listener.Close())
		}
	}
	child, err := r.start(local, runner.Attempt{}, map[string]string{runner.EnvSocket: path})
	if err != nil {
		return errors.Join(err, listener.Close())
	}
	go r.converse(ctx, local, listener, child)
	return nil
}

// start starts a rank's process, for one run or to stay. Under the lock, which an end takes too, is
// only what does not wait for a file system.
func (r *ranks) start(local int, of runner.Attempt, env map[string]string) (*process.Child, error) {
	command, err := expandCommand(r.command(local, env))
	if err == nil {
		command, err = r.passGangEnv(command, local)
	}
	if err == nil {
		command, err = r.inContainer(command, env[envCheckpointDir])
	}
	if err != nil {
		return nil, err
	}
	command.Binding = r.locality(local).binding
	reached, err := r.spawner.Reach(command)
	if err != nil {
		return nil, fmt.Errorf("start rank %d: %w: %w", local, machine.ErrNotStarted, err)
	}
	stdout, out, err := r.output.attach(local, "stdout")
	if err != nil {
		return nil, err
	}
	defer out.Close()
	stderr, errOut, err := r.output.attach(local, "stderr")
	if err != nil {
		return nil, err
	}
	defer errOut.Close()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ending != nil {
		return nil, errEnding
	}
	kills := r.group.OOMKills()
	child, err := reached.Start(out, errOut)
	if err != nil {
		return nil, fmt.Errorf("start rank %d: %w: %w", local, machine.ErrNotStarted, r.blameOverrides(err))
	}
	if child.BindErr != nil {
		r.log.Warn("failed to bind a rank to its NUMA node", "rank", local, "error", child.BindErr)
	}
	r.children[local] = child
	go r.watch(local, of, child, kills, stdout, stderr)
	return child, nil
}

// watch tells of a rank's end, with its last words.
func (r *ranks) watch(local int, of runner.Attempt, child *process.Child, oomKills int, outputs ...*rankOutput) {
	<-child.Done()
	r.mu.Lock()
	unasked := r.ending == nil || r.dead[local]
	r.mu.Unlock()
	exit := child.Exit()
	if !unasked || exit.Signal != 0 { // a peer's resulting exit must not be reported first
		drainOutputs(outputs, 0)
	} else if !drainOutputs(outputs, drainLimit) {
		r.warn(fmt.Sprintf("rank %d exited before its background processes, which end with the attempt", int(r.output.first.Load())+local))
	}
	r.log.Info("rank exited", "rank", local, "pid", child.PID, "code", exit.Code, "signal", int(exit.Signal))
	if unasked {
		r.postDiscard()
	}
	r.post(machine.Exited{
		Local: local, Exit: exit, LastLine: outputs[len(outputs)-1].lastLine(),
		OutOfMemory: exit.Code != 0 && r.group.OOMKills() > oomKills, Unasked: unasked, Of: of,
		HasState: directoryBytes(filepath.Join(r.cfg.TaskDir, checkpointDir)) > 0,
	})
}

func (r *ranks) command(local int, env map[string]string) process.Command {
	p := r.program()
	return r.withSharedPaths(process.Command{
		Path: p.argv[0], Argv: p.argv,
		Env: r.env(local, env), Dir: p.dir,
		Credential: r.user, OOMScoreAdj: r.cfg.OOMScoreAdj,
	})
}

// env is torchrun's convention: every rank sees all GPUs of its lane, and
// LOCAL_RANK selects one.
func (r *ranks) env(local int, more map[string]string) []string {
	env := r.defaultEnv()
	maps.Copy(env, r.isolationEnv())
	maps.Copy(env, r.locality(local).env)
	maps.Copy(env, r.program().env)
	maps.Copy(env, map[string]string{
		"LOCAL_RANK":       strconv.Itoa(local),
		"LOCAL_WORLD_SIZE": strconv.Itoa(r.cfg.Ranks()),
		"GANGD_LANE":       r.cfg.Lane,
		lane.EnvDir:        string(r.dir),
	})
	maps.Copy(env, r.deviceEnv())
	maps.Copy(env, r.modelEnv())
	maps.Copy(env, more)
	list := make([]string, 0, len(env))
	for _, name := range slices.Sorted(maps.Keys(env)) {
		list = append(list, name+"="+env[name])
	}
	return list
}

// converse passes on what a rank says until it ends.
func (r *ranks) converse(ctx context.Context, local int, listener *runner.Listener, child *process.Child) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-child.Done():
			cancel()
		case <-ctx.Done():
		}
	}()
	err := r.listen(ctx, local, listener)
	select {
	case <-child.Done(): // its exit says it all
	case <-time.After(partingTimeout):
		r.post(machine.Broke{Local: local, Err: err})
	}
}

func (r *ranks) listen(ctx context.Context, local int, listener *runner.Listener) error {
	conn, hello, err := listener.Accept(ctx)
	listener.Close()
	if err != nil {
		return err
	}
	defer conn.Close()
	if hello.LocalRank != local {
		return fmt.Errorf("the runner reports local rank %d, expected %d", hello.LocalRank, local)
	}
	r.mu.Lock()
	r.conns[local] = conn
	r.mu.Unlock()
	r.post(machine.Said{Local: local, Message: hello})
	for {
		message, err := conn.Receive()
		if err != nil {
			return err
		}
		switch message.(type) {
		case runner.Result, runner.Failure, runner.Loaded, runner.ModelError, runner.Ready:
			r.postDiscard()
		}
		r.post(machine.Said{Local: local, Message: message})
	}
}

// dispatch answers the action dispatch: it hands a run to all ranks, and
// returns the port that member 0 reserved.
func (r *ranks) dispatch(ctx context.Context, a machine.Dispatch) (masterPort uint32, err error) {
	from, err := r.download(ctx, a).wait()
	if err != nil {
		return 0, err
	}
	if err := r.checkPins((*cache.Lease).CheckDiscards); err != nil {
		return 0, err
	}
	r.postDamagedModels((*cache.Lease).CheckDiscards)
	run := a.Run
	address, port := run.GetMasterAddress(), run.GetMasterPort()
	if run.GetMember() == 0 {
		if port, err = r.reserveMasterPort(ctx); err != nil {
			return 0, err
		}
		address, masterPort = r.cfg.Node.AdvertiseAddress, port
	}
	if err := makeDir(r.cfg.TaskDir, runOutputDir(run), r.user); err != nil {
		return 0, err
	}
	r.output.first.Store(int64(run.GetFirstRank()))
	if r.cfg.Protocol == taskconfig.ProtocolNone {
		return masterPort, r.startMute(ctx, run, from, address, port)
	}
	if err := makeDir(r.cfg.TaskDir, runCheckpointDir(run), r.user); err != nil {
		return 0, err
	}
	if err := r.fetchInputs(r.awaitStore(ctx, run, false), run); err != nil {
		return 0, err
	}
	resume := from.resume(r.cfg.TaskDir)
	for local := range r.cfg.Ranks() {
		if err := r.send(local, r.order(run, local, r.runEnv(run, local, address, port), resume)); err != nil {
			return 0, fmt.Errorf("send the run command to rank %d: %w", local, err)
		}
	}
	r.openSpawns(run, func() map[string]string { return r.runEnv(run, 0, address, port) })
	return masterPort, nil
}

// startMute starts the ranks of a run that speak no protocol.
func (r *ranks) startMute(ctx context.Context, run *linkpb.Run, from fetched, address string, port uint32) error {
	if err := awaitFree(ctx, r.gpus, r.cfg.GPUs); err != nil {
		return err
	}
	if err := r.checkPins((*cache.Lease).CheckFiles); err != nil { // new processes read the files again
		return err
	}
	dirs, err := r.openCheckpointDirs(ctx, run, from)
	if err != nil {
		return err
	}
	if err := r.writeHostfile(run); err != nil {
		return err
	}
	mpi, err := r.prepareMPI(ctx, run)
	if err != nil {
		return err
	}
	r.output.activity.last.Store(nil)
	r.locate("/")
	rankEnv := func(local int) map[string]string {
		env := r.runEnv(run, local, address, port)
		maps.Copy(env, r.programEnv(run))
		maps.Copy(env, mpi.env)
		maps.Copy(env, r.exposeCheckpointDir(dirs, run, int(run.GetFirstRank())+local))
		r.addJobspecEnv(env, run)
		return env
	}
	if err := r.renderJobspecFiles(rankEnv(0)); err != nil {
		return err
	}
	for local := range r.cfg.Ranks() {
		if _, err := r.start(local, machine.AttemptOf(run), rankEnv(local)); err != nil {
			return err
		}
	}
	r.openSpawns(run, func() map[string]string { return rankEnv(0) })
	go mpi.serve()
	return nil
}

func (r *ranks) order(run *linkpb.Run, local int, env map[string]string, resume *runner.Resume) runner.Order {
	return runner.Order{
		Attempt: machine.AttemptOf(run),
		Rank:    int(run.GetFirstRank()) + local, World: int(run.GetWorld()), Peers: run.GetPeers(),
		Env: env, Params: run.GetParams(), Inputs: inputPaths(run, r.cfg.TaskDir), Resume: resume,
		OutputDir:     filepath.Join(r.cfg.TaskDir, runOutputDir(run)),
		CheckpointDir: filepath.Join(r.cfg.TaskDir, runCheckpointDir(run)),
		Warnings:      true,
	}
}

func (r *ranks) send(local int, m runner.Message) error {
	r.mu.Lock()
	conn := r.conns[local]
	r.mu.Unlock()
	if conn == nil {
		return net.ErrClosed
	}
	return conn.Send(m)
}

// tell sends one message to all ranks. One that cannot be told is lost, and that is
// heard of elsewhere.
func (r *ranks) tell(m runner.Message) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for local, conn := range r.conns {
		if err := conn.Post(m); err != nil {
			r.log.Warn("failed to send a message to a rank", "rank", local, "message", m.Type(), "error", err)
		}
	}
}

// signal sends a signal to all ranks and what is in their process groups.
func (r *ranks) signal(s syscall.Signal) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	var errs []error
	for _, local := range slices.Sorted(maps.Keys(r.children)) {
		err := r.signalRank(r.children[local], s)
		if err != nil && !errors.Is(err, os.ErrProcessDone) && !errors.Is(err, syscall.ESRCH) {
			errs = append(errs, fmt.Errorf("signal rank %d: %w", local, err))
		}
	}
	return errors.Join(errs...)
}

// pids returns the ranks' processes, in rank order.
func (r *ranks) pids() []int {
	r.mu.Lock()
	defer r.mu.Unlock()
	pids := []int{}
	for _, local := range slices.Sorted(maps.Keys(r.children)) {
		pids = append(pids, r.children[local].PID)
	}
	return pids
}

// heldBytes is the memory that is resident in all ranks. One that has ended holds none. In a lane
// that parks, mapped files do not count, because they come and go with its models.
func (r *ranks) heldBytes() uint64 {
	sum := uint64(0)
	for _, pid := range r.pids() {
		if r.models.accepted.Load() {
			bytes, _ := process.AnonymousBytes(r.programPID(pid))
			sum += bytes
		} else if stat, err := process.Read(r.programPID(pid)); err == nil {
			sum += stat.RSSBytes
		}
	}
	return sum
}
