package plugin

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc"

	"github.com/gangd/gangd/internal/nomad/plugin/proto/driverpb"
)

// driverServer implements Nomad's driver gRPC service on top of a DriverPlugin.
type driverServer struct {
	driverpb.UnimplementedDriverServer
	streamSupervisor
	plugin DriverPlugin
}

func (s *driverServer) Init(context.Context, *driverpb.InitRequest) (*driverpb.InitResponse, error) {
	return &driverpb.InitResponse{}, nil
}

func (s *driverServer) Shutdown(context.Context, *driverpb.ShutdownRequest) (*driverpb.ShutdownResponse, error) {
	return &driverpb.ShutdownResponse{}, nil
}

func (s *driverServer) TaskConfigSchema(
	context.Context, *driverpb.TaskConfigSchemaRequest,
) (*driverpb.TaskConfigSchemaResponse, error) {
	return &driverpb.TaskConfigSchemaResponse{Spec: s.plugin.TaskConfigSchema()}, nil
}

func (s *driverServer) Capabilities(
	context.Context, *driverpb.CapabilitiesRequest,
) (*driverpb.CapabilitiesResponse, error) {
	wire := &driverpb.DriverCapabilities{
		SendSignals:           true,
		Exec:                  true,
		FsIsolation:           driverpb.DriverCapabilities_NONE,
		NetworkIsolationModes: []driverpb.NetworkIsolationSpec_NetworkIsolationMode{driverpb.NetworkIsolationSpec_HOST},
	}
	return &driverpb.CapabilitiesResponse{Capabilities: wire}, nil
}

func (s *driverServer) Fingerprint(
	_ *driverpb.FingerprintRequest, stream grpc.ServerStreamingServer[driverpb.FingerprintResponse],
) error {
	out := &sender[*driverpb.FingerprintResponse]{send: stream.Send}
	defer out.close()
	report := func(fingerprint Fingerprint) {
		for name, attribute := range fingerprint.Attributes {
			if err := attribute.validate(); err != nil {
				s.logger.Error("skipping an invalid fingerprint; the previous one remains in effect",
					"error", fmt.Errorf("attribute %q %w", name, err))
				return
			}
		}
		out.sendIfChanged(fingerprintToWire(fingerprint))
	}
	return s.supervise(stream.Context(), "driver fingerprint", func(ctx context.Context) error {
		return s.plugin.Fingerprint(ctx, report)
	})
}

func (s *driverServer) StartTask(
	ctx context.Context, request *driverpb.StartTaskRequest,
) (*driverpb.StartTaskResponse, error) {
	started, err := s.plugin.StartTask(ctx, taskFromWire(request.GetTask()))
	if err != nil {
		return nil, wireError(ctx, err)
	}
	return &driverpb.StartTaskResponse{
		// Return the config unchanged, including any fields of newer Nomad versions that this package does not know.
		Handle: &driverpb.TaskHandle{
			Version:     int32(max(started.Version, 1)),
			Config:      request.GetTask(),
			State:       driverpb.TaskState_RUNNING,
			DriverState: started.State,
		},
	}, nil
}

func (s *driverServer) RecoverTask(
	ctx context.Context, request *driverpb.RecoverTaskRequest,
) (*driverpb.RecoverTaskResponse, error) {
	handle := request.GetHandle()
	err := s.plugin.RecoverTask(ctx, TaskHandle{
		Version: int(handle.GetVersion()),
		Config:  taskFromWire(handle.GetConfig()),
		State:   handle.GetDriverState(),
	})
	if err != nil {
		return nil, wireError(ctx, err)
	}
	return &driverpb.RecoverTaskResponse{}, nil
}

func (s *driverServer) WaitTask(
	ctx context.Context, request *driverpb.WaitTaskRequest,
) (*driverpb.WaitTaskResponse, error) {
	exit, err := s.plugin.WaitTask(ctx, request.GetTaskId())
	if err != nil {
		return nil, wireError(ctx, err)
	}
	return &driverpb.WaitTaskResponse{Result: exitToWire(exit), Err: exit.Message}, nil
}

func (s *driverServer) StopTask(
	ctx context.Context, request *driverpb.StopTaskRequest,
) (*driverpb.StopTaskResponse, error) {
	err := s.plugin.StopTask(ctx, request.GetTaskId(), request.GetTimeout().AsDuration(), request.GetSignal())
	if err != nil {
		return nil, wireError(ctx, err)
	}
	return &driverpb.StopTaskResponse{}, nil
}

func (s *driverServer) DestroyTask(
	ctx context.Context, request *driverpb.DestroyTaskRequest,
) (*driverpb.DestroyTaskResponse, error) {
	if err := s.plugin.DestroyTask(ctx, request.GetTaskId(), request.GetForce()); err != nil {
		return nil, wireError(ctx, err)
	}
	return &driverpb.DestroyTaskResponse{}, nil
}

func (s *driverServer) InspectTask(
	ctx context.Context, request *driverpb.InspectTaskRequest,
) (*driverpb.InspectTaskResponse, error) {
	status, err := s.plugin.InspectTask(ctx, request.GetTaskId())
	if err != nil {
		return nil, wireError(ctx, err)
	}
	return statusToWire(status), nil
}

func (s *driverServer) TaskStats(
	request *driverpb.TaskStatsRequest, stream grpc.ServerStreamingServer[driverpb.TaskStatsResponse],
) error {
	out := &sender[*driverpb.TaskStatsResponse]{send: stream.Send}
	defer out.close()
	id := request.GetTaskId()
	err := s.plugin.TaskStats(stream.Context(), id, request.GetCollectionInterval().AsDuration(),
		func(usage TaskUsage) { out.sendAlways(taskUsageToWire(id, usage)) })
	return wireError(stream.Context(), err)
}

func (s *driverServer) TaskEvents(
	_ *driverpb.TaskEventsRequest, stream grpc.ServerStreamingServer[driverpb.DriverTaskEvent],
) error {
	out := &sender[*driverpb.DriverTaskEvent]{send: stream.Send}
	defer out.close()
	return s.supervise(stream.Context(), "task events", func(ctx context.Context) error {
		return s.plugin.TaskEvents(ctx, func(event TaskEvent) { out.sendAlways(eventToWire(event)) })
	})
}

func (s *driverServer) SignalTask(
	ctx context.Context, request *driverpb.SignalTaskRequest,
) (*driverpb.SignalTaskResponse, error) {
	if err := s.plugin.SignalTask(ctx, request.GetTaskId(), request.GetSignal()); err != nil {
		return nil, wireError(ctx, err)
	}
	return &driverpb.SignalTaskResponse{}, nil
}

func (s *driverServer) CreateNetwork(
	ctx context.Context, _ *driverpb.CreateNetworkRequest,
) (*driverpb.CreateNetworkResponse, error) {
	return nil, wireError(ctx, errors.New("CreateNetwork RPC not supported by driver"))
}

func (s *driverServer) DestroyNetwork(
	ctx context.Context, _ *driverpb.DestroyNetworkRequest,
) (*driverpb.DestroyNetworkResponse, error) {
	return nil, wireError(ctx, errors.New("DestroyNetwork RPC not supported by driver"))
}
