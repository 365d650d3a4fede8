package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/gpu"
	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/nomad/plugin/plugintest"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
	"github.com/gangd/gangd/plugins/driver/task"
)

const waitTimeout = 15 * time.Second

// eventually polls condition until it is true, and fails the test on a timeout.
func eventually(t *testing.T, description string, condition func() bool) {
	t.Helper()
	for deadline := time.Now().Add(waitTimeout); !condition(); time.Sleep(2 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out after %v waiting until %s", waitTimeout, description)
		}
	}
}

// lab is a test node with a driver, and a fake gangd through which the test sends orders.
type lab struct {
	t          *testing.T
	driver     *task.Driver
	config     plugin.Config
	stateDir   string
	blobDir    string
	faultFile  string
	weightsDir string
	server     *link.Server
	uuids      []string

	mu      sync.Mutex
	reports []*linkpb.KeeperReport
	hellos  []*linkpb.NodeHello
}

func newLab(t *testing.T, settings ...string) *lab {
	t.Helper()
	stateDir, err := os.MkdirTemp("", "gangd")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(stateDir) })
	l := &lab{t: t, stateDir: stateDir, blobDir: t.TempDir(), weightsDir: t.TempDir(), faultFile: filepath.Join(t.TempDir(), "faults")}
	l.server = link.NewServer(hclog.NewNullLogger(), l.observe, link.Guard{})
	l.server.SetLeader(true, "", gang.Sealed{Fence: gang.Fence{Epoch: 1, Index: 5}})
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	t.Cleanup(cancel)
	go l.server.Serve(ctx, listener)

	if !strings.Contains(strings.Join(settings, ""), "advertise_addr") {
		settings = append(settings, `advertise_addr = "127.0.0.1"`)
	}
	l.driver = task.New("0.0.0-test", hclog.NewNullLogger())
	l.config = plugintest.Config(t, l.driver.ConfigSchema(), fmt.Sprintf(`
		state_dir = %q
		gangd_addrs = [%q]
		nvml = "mock:dgxh100"
		mock_node = "n1"
		fault_file = %q
		weights_dir = %q
		%s
	`, stateDir, listener.Addr(), l.faultFile, l.weightsDir, strings.Join(settings, "\n")))
	if err := l.driver.SetConfig(l.config); err != nil {
		t.Fatal(err)
	}
	library, err := gpu.Open(gpu.Config{NVML: gpu.NVMLMockDGXH100, Mock: gpu.Mock{Node: "n1"}})
	if err != nil {
		t.Fatal(err)
	}
	gpus, err := library.GPUs()
	if err != nil {
		t.Fatal(err)
	}
	for _, g := range gpus {
		l.uuids = append(l.uuids, g.UUID)
	}
	return l
}

func (l *lab) observe(e link.Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch e := e.(type) {
	case link.KeeperReported:
		l.reports = append(l.reports, e.Report)
	case link.DriverHello:
		l.hellos = append(l.hellos, e.Hello)
	}
}

// findReport returns the first report for which match is true, or nil.
func (l *lab) findReport(match func(*linkpb.KeeperReport) bool) *linkpb.KeeperReport {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.reports {
		if match(r) {
			return r
		}
	}
	return nil
}

// awaitReport waits for a report for which match is true, and returns it. description names that report in the failure message.
func (l *lab) awaitReport(description string, match func(*linkpb.KeeperReport) bool) *linkpb.KeeperReport {
	l.t.Helper()
	eventually(l.t, "gangd receives "+description, func() bool { return l.findReport(match) != nil })
	return l.findReport(match)
}

func isAdmit(r *linkpb.KeeperReport) bool    { return r.GetAdmit() != nil }
func isReady(r *linkpb.KeeperReport) bool    { return r.GetReady() != nil }
func isAccepted(r *linkpb.KeeperReport) bool { return r.GetAccepted() != nil }
func isRankExit(r *linkpb.KeeperReport) bool { return r.GetRankExit() != nil }
func isEnded(r *linkpb.KeeperReport) bool    { return r.GetEnded() != nil }
func isClosed(r *linkpb.KeeperReport) bool   { return r.GetClosed() != nil }

// order sends an order to the lane.
func (l *lab) order(o *linkpb.KeeperOrder) {
	l.t.Helper()
	eventually(l.t, "the order is sent to the keeper", func() bool { return l.server.Send(link.Keeper{Lane: "lane-1", Allocation: "alloc-1"}, o) })
}

func (l *lab) admit(lease time.Duration) {
	l.t.Helper()
	l.awaitReport("the admission request", isAdmit)
	admitted := &linkpb.Admitted{LeaseMillis: uint32(lease.Milliseconds()), OpenedFor: &linkpb.Run{Gang: "sea-1", Attempt: 1}}
	l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Admitted{Admitted: admitted}})
}

// run orders the first attempt of the gang sea-1. action selects what the test runner does (see testProgram.Run).
func (l *lab) run(action string) {
	l.t.Helper()
	l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Run{Run: &linkpb.Run{
		Gang: "sea-1", Attempt: 1, World: 2, Peers: []string{"127.0.0.1", "127.0.0.1"},
		Params: []byte(`{"do":"` + action + `"}`), BlobUrl: "file://" + l.blobDir,
	}}})
}

func (l *lab) cancel() {
	l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Cancel{Cancel: &linkpb.Cancel{Gang: "sea-1", Attempt: 1, Reason: "by its user"}}})
}

// task returns a task with two GPUs, whose runner has the given behavior (see runTestRunner). extraConfig is appended
// to the task's config block.
func (l *lab) task(behavior, extraConfig string) plugin.TaskConfig {
	l.t.Helper()
	allocDir := l.t.TempDir()
	os.Chmod(allocDir, 0o755)
	if err := os.MkdirAll(filepath.Join(allocDir, "member", "local"), 0o777); err != nil {
		l.t.Fatal(err)
	}
	self, err := os.Executable()
	if err != nil {
		l.t.Fatal(err)
	}
	config := plugintest.Config(l.t, l.driver.TaskConfigSchema(), fmt.Sprintf(`
		command = %q
		args = ["runner", %q]
		%s
	`, self, behavior, extraConfig))
	t := plugin.TaskConfig{
		// Cgroups are named after the task, and are global to the machine. The PID keeps concurrent test runs apart.
		ID: fmt.Sprintf("%d/member/%s", os.Getpid(), behavior), AllocID: "alloc-1", Name: "member", JobID: "job-1", NodeID: "node-1",
		AllocDir: allocDir, DriverConfig: config,
		Env:       map[string]string{"NOMAD_META_gangd_lane": "lane-1", "PATH": os.Getenv("PATH")},
		DeviceEnv: map[string]string{},
		Resources: plugin.Resources{MemoryMiB: 2048},
	}
	for _, index := range []int{4, 2} {
		t.DeviceEnv["GANGD_GPU_"+strings.ReplaceAll(l.uuids[index], "-", "_")] = fmt.Sprintf("%d:%s", index, l.uuids[index])
	}
	return t
}

// start starts a task, and destroys it at the end of the test.
func (l *lab) start(t plugin.TaskConfig) plugin.Started {
	l.t.Helper()
	l.t.Cleanup(func() { l.destroy(t.ID) })
	started, err := l.driver.StartTask(context.Background(), t)
	if err != nil {
		l.t.Fatal(err)
	}
	return started
}

// destroy destroys a task, and checks that it leaves no process, directory or cgroup.
func (l *lab) destroy(id string) {
	l.t.Helper()
	dir := l.dir(id)
	if l.t.Failed() {
		content, _ := os.ReadFile(dir.KeeperLog())
		l.t.Logf("the keeper's log:\n%s", content)
	}
	k, keeperErr := dir.Keeper()
	if err := l.driver.DestroyTask(context.Background(), id, true); err != nil && !strings.Contains(err.Error(), "not found") {
		l.t.Errorf("destroy: %v", err)
	}
	if left, err := process.WithEnv(lane.EnvDir + "=" + string(dir)); err != nil || len(left) > 0 {
		l.t.Errorf("processes remain after DestroyTask: %v, %v", left, err)
	}
	if _, err := os.Stat(string(dir)); err == nil {
		l.t.Errorf("directory %s remains after DestroyTask", dir)
	}
	if keeperErr == nil {
		for _, group := range []string{k.Group.Base, k.Group.V2, k.Group.Memory} {
			if _, err := os.Stat(group); group != "" && err == nil {
				l.t.Errorf("cgroup %s remains after DestroyTask", group)
			}
		}
	}
}

func (l *lab) dir(id string) lane.Dir { return lane.DirOf(l.stateDir, id) }

func (l *lab) state(id string) string {
	reply, err := l.dir(id).Call(context.Background(), lane.Request{Op: lane.OpStatus})
	if err != nil {
		return err.Error()
	}
	return reply.Status.State
}

func (l *lab) pids(id string) []int {
	l.t.Helper()
	reply, err := l.dir(id).Call(context.Background(), lane.Request{Op: lane.OpStatus})
	if err != nil {
		l.t.Fatal(err)
	}
	return reply.Status.PIDs
}

// allProcesses returns the processes that have the lane's variable in their environment: the ranks and their descendants.
func (l *lab) allProcesses(id string) []process.Ref {
	found, err := process.WithEnv(lane.EnvDir + "=" + string(l.dir(id)))
	if err != nil {
		l.t.Fatal(err)
	}
	return found
}

func (l *lab) wait(id string) plugin.ExitResult {
	l.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	exit, err := l.driver.WaitTask(ctx, id)
	if err != nil {
		l.t.Fatalf("wait: %v", err)
	}
	return exit
}

// startGang starts a lane, admits it, and starts its gang. action selects what the test runner does (see testProgram.Run).
func (l *lab) startGang(t plugin.TaskConfig, action string) plugin.Started {
	l.t.Helper()
	started := l.start(t)
	l.admit(waitTimeout)
	l.awaitReport("the Ready report", isReady)
	l.run(action)
	l.awaitReport("the Accepted report", isAccepted)
	return started
}

// collectEvents collects the task events that `nomad alloc status` would show.
func (l *lab) collectEvents() func() string {
	var mu sync.Mutex
	var all []string
	ctx, cancel := context.WithCancel(context.Background())
	l.t.Cleanup(cancel)
	go l.driver.TaskEvents(ctx, func(e plugin.TaskEvent) {
		mu.Lock()
		defer mu.Unlock()
		all = append(all, e.Message)
	})
	return func() string {
		mu.Lock()
		defer mu.Unlock()
		return strings.Join(all, "\n")
	}
}

func writeJSON(t *testing.T, path string, value any) {
	t.Helper()
	content, err := json.Marshal(value)
	if err == nil {
		err = os.WriteFile(path, content, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// fifoReader reads a FIFO into memory until it is closed, as Nomad's log collector does.
type fifoReader struct {
	file *os.File
	mu   sync.Mutex
	text strings.Builder
}

func openFIFOReader(t *testing.T, path string) *fifoReader {
	t.Helper()
	file, err := os.OpenFile(path, os.O_RDONLY, 0) // blocks until the FIFO has a writer
	if err != nil {
		t.Fatal(err)
	}
	r := &fifoReader{file: file}
	go io.Copy(r, file)
	return r
}

func (r *fifoReader) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.text.Write(p)
}

func (r *fifoReader) String() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.text.String()
}
