package plugin_test

import (
	"context"
	"errors"
	"io"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/nomad/plugin/plugintest"
	"github.com/gangd/gangd/internal/nomad/plugin/proto/basepb"
	"github.com/gangd/gangd/internal/nomad/plugin/proto/driverpb"
)

func sentTask(t *testing.T) (*driverpb.TaskConfig, plugin.TaskConfig) {
	config := plugintest.Config(t, (&fakeDriver{}).TaskConfigSchema(), `command = "run"`)
	sent := &driverpb.TaskConfig{
		Id: "alloc/task/1", AllocId: "alloc", Name: "task", TaskGroupName: "group",
		JobId: "job/dispatch-1", JobName: "job", ParentJobId: "job", Namespace: "default", NodeId: "n-1", NodeName: "node",
		Env: map[string]string{"A": "1", "GPU": "x"}, DeviceEnv: map[string]string{"GPU": "x"},
		Resources: &driverpb.Resources{
			AllocatedResources: &driverpb.AllocatedTaskResources{
				Cpu:    &driverpb.AllocatedCpuResources{CpuShares: 4000},
				Memory: &driverpb.AllocatedMemoryResources{MemoryMb: 512, MemoryMaxMb: 1024},
			},
			LinuxResources: &driverpb.LinuxResources{
				CpuPeriod: 1, CpuQuota: 2, CpuShares: 3, MemoryLimitBytes: 4, OomScoreAdj: 5,
				CpusetCpus: "0-3", CpusetCgroup: "/sys/fs/cgroup/nomad.slice/x", PercentTicks: 0.5,
			},
			Ports: []*driverpb.PortMapping{{Label: "http", Value: 20000, To: 80, HostIp: "10.0.0.1"}},
		},
		Mounts:  []*driverpb.Mount{{TaskPath: "/m", HostPath: "/h", Readonly: true, PropagationMode: "private"}},
		Devices: []*driverpb.Device{{TaskPath: "/dev/a", HostPath: "/dev/b", CgroupPermissions: "rwm"}},
		User:    "nobody", AllocDir: "/allocs/alloc", StdoutPath: "/out", StderrPath: "/err",
		NetworkIsolationSpec: &driverpb.NetworkIsolationSpec{Path: "/run/netns/x"}, MsgpackDriverConfig: config,
	}
	return sent, plugin.TaskConfig{
		ID: "alloc/task/1", AllocID: "alloc", Name: "task",
		JobID: "job/dispatch-1", Namespace: "default", NodeID: "n-1",
		Env: map[string]string{"A": "1", "GPU": "x"}, DeviceEnv: map[string]string{"GPU": "x"},
		Resources: plugin.Resources{
			MemoryMiB: 512, MemoryMaxMiB: 1024,
			Linux: plugin.LinuxResources{
				OOMScoreAdj: 5, CPUShares: 3,
				CPUSet: "0-3", CPUSetCgroup: "/sys/fs/cgroup/nomad.slice/x", CPUFraction: 0.5,
			},
		},
		Mounts: []plugin.TaskMount{{TaskPath: "/m", HostPath: "/h", ReadOnly: true, Propagation: "private"}},
		User:   "nobody", AllocDir: "/allocs/alloc", StdoutPath: "/out", StderrPath: "/err",
		NetworkNamespace: "/run/netns/x", DriverConfig: config,
	}
}

// A second driver process recovers a task from the handle that Nomad stored when the first one started it.
func TestRecoverTask_ReceivesOriginalConfig(t *testing.T) {
	sent, want := sentTask(t)
	starting := &fakeDriver{started: plugin.Started{State: []byte("keeper at /run/x")}}
	client := plugintest.ServeDriver(t, starting)
	response, err := client.Driver.StartTask(timeoutContext(t), &driverpb.StartTaskRequest{Task: sent})
	if err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(starting.task, want) {
		t.Errorf("started\n%+v, want\n%+v", starting.task, want)
	}
	if dir := starting.task.TaskDir(); dir != "/allocs/alloc/task" {
		t.Errorf("the task's directory is %s, want /allocs/alloc/task", dir)
	}
	if handle := response.GetHandle(); !proto.Equal(handle.GetConfig(), sent) || handle.GetState() != driverpb.TaskState_RUNNING {
		t.Errorf("got handle %v, want a running task with the config that was sent", handle)
	}

	recovering := &fakeDriver{}
	client = plugintest.ServeDriver(t, recovering)
	if _, err := client.Driver.RecoverTask(timeoutContext(t), &driverpb.RecoverTaskRequest{Handle: response.Handle}); err != nil {
		t.Fatal(err)
	}
	handle := plugin.TaskHandle{Version: 1, Config: want, State: []byte("keeper at /run/x")}
	if !reflect.DeepEqual(recovering.recovered, handle) {
		t.Errorf("recovered\n%+v, want\n%+v", recovering.recovered, handle)
	}
}

// Nomad's client dereferences these fields without checking for nil.
func TestResponses_SetFieldsThatNomadDereferences(t *testing.T) {
	client := plugintest.ServeDriver(t, &fakeDriver{})
	wait, err := client.Driver.WaitTask(timeoutContext(t), &driverpb.WaitTaskRequest{TaskId: "id"})
	if err != nil || wait.Result == nil {
		t.Errorf("WaitTask = %v, %v; want a result", wait, err)
	}
	inspect, err := client.Driver.InspectTask(timeoutContext(t), &driverpb.InspectTaskRequest{TaskId: "id"})
	if err != nil {
		t.Fatal(err)
	}
	task := inspect.GetTask()
	if task.GetStartedAt().CheckValid() != nil || task.GetCompletedAt().CheckValid() != nil || task.Result == nil {
		t.Errorf("InspectTask = %v, want both times and a result", inspect)
	}
	stats, err := client.Driver.TaskStats(timeoutContext(t), &driverpb.TaskStatsRequest{TaskId: "id"})
	if err != nil {
		t.Fatal(err)
	}
	usage, err := stats.Recv()
	if err != nil || usage.GetStats().GetTimestamp().CheckValid() != nil || usage.Stats.AggResourceUsage == nil {
		t.Errorf("TaskStats = %v, %v; want a timestamp and the total usage", usage, err)
	}
	if _, err := stats.Recv(); !errors.Is(err, io.EOF) {
		t.Errorf("the stats stream of a finished task ended with %v, want EOF", err)
	}
}

func TestInspectTask(t *testing.T) {
	started := time.Unix(100, 5)
	client := plugintest.ServeDriver(t, &fakeDriver{status: plugin.TaskStatus{
		ID: "id", Name: "task", State: plugin.TaskExited, StartedAt: started, CompletedAt: started.Add(time.Minute),
		Exit: plugin.ExitResult{Code: 2}, Attributes: map[string]string{"gang": "a"},
	}})
	inspect, err := client.Driver.InspectTask(timeoutContext(t), &driverpb.InspectTaskRequest{TaskId: "id"})
	if err != nil {
		t.Fatal(err)
	}
	task := inspect.GetTask()
	if task.GetId() != "id" || task.GetName() != "task" || task.GetState() != driverpb.TaskState_EXITED ||
		!task.GetStartedAt().AsTime().Equal(started) || !task.GetCompletedAt().AsTime().Equal(started.Add(time.Minute)) ||
		task.GetResult().GetExitCode() != 2 || inspect.GetDriver().GetAttributes()["gang"] != "a" ||
		inspect.GetNetworkOverride() != nil {
		t.Errorf("InspectTask = %v, want the driver's status", inspect)
	}
}

func TestDriver_RefusesToManageNetworks(t *testing.T) {
	client := plugintest.ServeDriver(t, &fakeDriver{}).Driver
	ctx := timeoutContext(t)
	_, createErr := client.CreateNetwork(ctx, nil)
	_, destroyErr := client.DestroyNetwork(ctx, nil)
	for name, err := range map[string]error{
		"CreateNetwork RPC not supported by driver":  createErr,
		"DestroyNetwork RPC not supported by driver": destroyErr,
	} {
		if err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%v, want %q", err, name)
		}
	}
}

func TestErrors_ReachNomadFromEveryCall(t *testing.T) {
	boom := errors.New("boom")
	driver := plugintest.ServeDriver(t, &fakeDriver{err: boom}).Driver
	device := plugintest.ServeDevice(t, &fakeDevice{err: boom})
	ctx := timeoutContext(t)
	calls := map[string]error{}
	_, calls["RecoverTask"] = driver.RecoverTask(ctx, nil)
	_, calls["WaitTask"] = driver.WaitTask(ctx, nil)
	_, calls["StopTask"] = driver.StopTask(ctx, nil)
	_, calls["DestroyTask"] = driver.DestroyTask(ctx, nil)
	_, calls["InspectTask"] = driver.InspectTask(ctx, nil)
	_, calls["SignalTask"] = driver.SignalTask(ctx, nil)
	_, calls["ExecTask"] = driver.ExecTask(ctx, nil)
	_, calls["Reserve"] = device.Device.Reserve(ctx, nil)
	stats, err := driver.TaskStats(ctx, nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := stats.Recv(); err != nil {
		t.Fatal(err)
	}
	_, calls["TaskStats"] = stats.Recv()
	for name, err := range calls {
		if status.Convert(err).Message() != "boom" {
			t.Errorf("%s: got %v, want the plugin's error", name, err)
		}
	}
	_, err = device.Base.SetConfig(ctx, &basepb.SetConfigRequest{MsgpackConfig: []byte("\x81\xa2on\x07")})
	if want := "configuration: on: expected true or false, found 7"; status.Convert(err).Message() != want {
		t.Errorf("SetConfig: %v, want %q", err, want)
	}
}

func TestTaskConfigSchema(t *testing.T) {
	response, err := plugintest.ServeDriver(t, &fakeDriver{}).Driver.TaskConfigSchema(timeoutContext(t), nil)
	if err != nil || response.GetSpec().GetObject().GetAttributes()["command"].GetAttr().GetType() != "string" {
		t.Errorf("TaskConfigSchema = %v, %v; want a string attribute command", response, err)
	}
}

func TestExecTaskStreaming(t *testing.T) {
	large := strings.Repeat("frame ", 20_000) // too large for one message
	stream := startExec(timeoutContext(t), t, false, func(_ context.Context, command []string) plugin.ExecResult {
		return plugin.ExecResult{Stdout: []byte(large), Stderr: []byte(command[0]), Exit: plugin.ExitResult{Code: 5}}
	})
	if err := stream.Send(&driverpb.ExecTaskStreamingRequest{Stdin: &driverpb.ExecTaskStreamingIOOperation{Close: true}}); err != nil {
		t.Error(err)
	}
	var stdout, stderr []byte
	var closed []string
	for {
		response, err := stream.Recv()
		if err != nil {
			t.Fatal(err)
		}
		stdout = append(stdout, response.GetStdout().GetData()...)
		stderr = append(stderr, response.GetStderr().GetData()...)
		if response.GetStdout().GetClose() {
			closed = append(closed, "stdout")
		}
		if response.GetStderr().GetClose() {
			closed = append(closed, "stderr")
		}
		if response.GetExited() {
			if response.GetResult().GetExitCode() != 5 {
				t.Errorf("got result %v, want exit code 5", response.GetResult())
			}
			break
		}
	}
	if _, err := stream.Recv(); !errors.Is(err, io.EOF) {
		t.Errorf("the stream ended with %v, want EOF", err)
	}
	if string(stdout) != large || string(stderr) != "cat" || !slices.Equal(closed, []string{"stdout", "stderr"}) {
		t.Errorf("got %d bytes of stdout, stderr %q and closed streams %q; want all output, and both streams closed", len(stdout), stderr, closed)
	}
}

func TestExecTaskStreaming_RequiresSetupMessage(t *testing.T) {
	stream, err := plugintest.ServeDriver(t, &fakeDriver{}).Driver.ExecTaskStreaming(timeoutContext(t))
	if err != nil {
		t.Fatal(err)
	}
	if err := stream.Send(&driverpb.ExecTaskStreamingRequest{}); err != nil {
		t.Fatal(err)
	}
	if _, err := stream.Recv(); err == nil || !strings.Contains(err.Error(), "the first message is not a setup") {
		t.Errorf("got %v, want an error about the missing setup message", err)
	}
}

func TestExecTaskStreaming_PrintsWhyItFailed(t *testing.T) {
	stream := startExec(timeoutContext(t), t, false, nil)
	if got, err := stream.Recv(); string(got.GetStderr().GetData()) != "not found in PATH\n" {
		t.Errorf("got %v, %v; want the error on stderr", got, err)
	}
	if _, err := stream.Recv(); err == nil || errors.Is(err, io.EOF) {
		t.Errorf("the stream ended with %v, want the error", err)
	}
}

func TestExecTaskStreaming_WarnsOfDiscardedInput(t *testing.T) {
	sent := make(chan struct{})
	stream := startExec(timeoutContext(t), t, false, func(context.Context, []string) plugin.ExecResult {
		<-sent
		return plugin.ExecResult{}
	})
	for range 32 { // 32 MiB is twice gRPC's largest window, so the server must have read some of the input
		if err := stream.Send(&driverpb.ExecTaskStreamingRequest{Stdin: &driverpb.ExecTaskStreamingIOOperation{Data: make([]byte, 1<<20)}}); err != nil {
			t.Error(err)
		}
	}
	if err := stream.Send(&driverpb.ExecTaskStreamingRequest{Stdin: &driverpb.ExecTaskStreamingIOOperation{Close: true}}); err != nil {
		t.Error(err)
	}
	close(sent)
	if got, err := stream.Recv(); !strings.Contains(string(got.GetStderr().GetData()), "discarded") {
		t.Errorf("got %v, %v; want a warning", got, err)
	}
}

func TestExecTaskStreaming_WarnsIfInputIsStillOpen(t *testing.T) {
	stream := startExec(timeoutContext(t), t, false, func(context.Context, []string) plugin.ExecResult { return plugin.ExecResult{} })
	if got, err := stream.Recv(); !strings.Contains(string(got.GetStderr().GetData()), "discarded") {
		t.Errorf("got %v, %v; want a warning", got, err)
	}
}

func TestExecTaskStreaming_RefusesATerminal(t *testing.T) {
	if _, err := startExec(timeoutContext(t), t, true, nil).Recv(); err == nil || !strings.Contains(err.Error(), "-t=false") {
		t.Errorf("got %v, want a refusal", err)
	}
}

func TestExecTaskStreaming_EndsWhenClientDisconnects(t *testing.T) {
	client, disconnect := context.WithCancel(t.Context())
	defer disconnect()
	started := make(chan struct{})
	ended := make(chan struct{})
	startExec(client, t, false, func(ctx context.Context, _ []string) plugin.ExecResult {
		close(started)
		<-ctx.Done()
		close(ended)
		return plugin.ExecResult{}
	})
	<-started
	disconnect()
	select {
	case <-ended:
	case <-time.After(testTimeout):
		t.Error("the command is still running")
	}
}

type execFunc func(ctx context.Context, command []string) plugin.ExecResult

type execDriver struct {
	fakeDriver
	exec execFunc
}

func (d *execDriver) ExecTask(ctx context.Context, _ string, command []string, _ time.Duration) (plugin.ExecResult, error) {
	if d.exec == nil {
		return plugin.ExecResult{}, errors.New("not found in PATH")
	}
	return d.exec(ctx, command), nil
}

func startExec(ctx context.Context, t *testing.T, tty bool, exec execFunc) driverpb.Driver_ExecTaskStreamingClient {
	t.Helper()
	stream, err := plugintest.ServeDriver(t, &execDriver{exec: exec}).Driver.ExecTaskStreaming(ctx)
	if err != nil {
		t.Fatal(err)
	}
	setup := &driverpb.ExecTaskStreamingRequest_Setup{TaskId: "id", Command: []string{"cat"}, Tty: tty}
	if err := stream.Send(&driverpb.ExecTaskStreamingRequest{Setup: setup}); err != nil {
		t.Fatal(err)
	}
	return stream
}
