package plugin

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"syscall"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/go-plugin"
	"google.golang.org/grpc"

	"github.com/gangd/gangd/internal/nomad/plugin/proto/basepb"
	"github.com/gangd/gangd/internal/nomad/plugin/proto/devicepb"
	"github.com/gangd/gangd/internal/nomad/plugin/proto/driverpb"
)

// maxRequestBytes limits the size of a message from Nomad. The largest holds a task's environment and configuration.
const maxRequestBytes = 16 << 20

// Handshake is the go-plugin handshake that Nomad expects.
var Handshake = plugin.HandshakeConfig{
	ProtocolVersion:  2,
	MagicCookieKey:   "NOMAD_PLUGIN_MAGIC_COOKIE",
	MagicCookieValue: "e4327c2e01eabfd75a8a67adb114fb34a757d57eee7728d857a8cec6e91a7255",
}

// Names of the services in a plugin set.
const (
	baseService   = "base"
	deviceService = "device"
	driverService = "driver"
)

// NewLogger returns a logger whose lines Nomad merges into its own log, at their levels. Call it before serving,
// which redirects stderr. A Nomad agent that reattaches to a plugin after a crash does not read the plugin's log, so
// write anything that is needed later to a file.
func NewLogger() hclog.Logger {
	return hclog.New(&hclog.LoggerOptions{Level: hclog.Trace, Output: os.Stderr, JSONFormat: true})
}

// ServeDevice serves implementation until Nomad stops the plugin. If Nomad did not start the process, it prints a
// notice and exits with code 1.
func ServeDevice(implementation DevicePlugin, logger hclog.Logger) {
	serve(DeviceSet(implementation, logger), logger)
}

// ServeDriver serves implementation until Nomad stops the plugin. If Nomad did not start the process, it prints a
// notice and exits with code 1.
func ServeDriver(implementation DriverPlugin, logger hclog.Logger) {
	serve(DriverSet(implementation, logger), logger)
}

// DeviceSet returns the go-plugin services of a device plugin.
func DeviceSet(implementation DevicePlugin, logger hclog.Logger) plugin.PluginSet {
	return deviceSet(implementation, streamSupervisor{logger, defaultBackoff})
}

func deviceSet(implementation DevicePlugin, supervisor streamSupervisor) plugin.PluginSet {
	base := &baseServer{plugin: implementation, kind: basepb.PluginType_DEVICE}
	device := &deviceServer{plugin: implementation, streamSupervisor: supervisor}
	return plugin.PluginSet{
		baseService:   service{register: func(s *grpc.Server) { basepb.RegisterBasePluginServer(s, base) }},
		deviceService: service{register: func(s *grpc.Server) { devicepb.RegisterDevicePluginServer(s, device) }},
	}
}

// DriverSet returns the go-plugin services of a driver plugin.
func DriverSet(implementation DriverPlugin, logger hclog.Logger) plugin.PluginSet {
	return driverSet(implementation, streamSupervisor{logger, defaultBackoff})
}

func driverSet(implementation DriverPlugin, supervisor streamSupervisor) plugin.PluginSet {
	base := &baseServer{plugin: implementation, kind: basepb.PluginType_DRIVER}
	driver := &driverServer{plugin: implementation, streamSupervisor: supervisor}
	return plugin.PluginSet{
		baseService:   service{register: func(s *grpc.Server) { basepb.RegisterBasePluginServer(s, base) }},
		driverService: service{register: func(s *grpc.Server) { driverpb.RegisterDriverServer(s, driver) }},
	}
}

// service adapts one gRPC service to go-plugin.
type service struct {
	plugin.NetRPCUnsupportedPlugin
	register func(*grpc.Server)
}

func (s service) GRPCServer(_ *plugin.GRPCBroker, server *grpc.Server) error {
	s.register(server)
	return nil
}

func (service) GRPCClient(context.Context, *plugin.GRPCBroker, *grpc.ClientConn) (any, error) {
	return nil, errors.New("only the server side is implemented; use the generated gRPC client")
}

func serve(set plugin.PluginSet, logger hclog.Logger) {
	surviveBrokenPipes()
	plugin.Serve(&plugin.ServeConfig{
		HandshakeConfig: Handshake,
		Plugins:         set,
		Logger:          logger,
		GRPCServer: func(options []grpc.ServerOption) *grpc.Server {
			return grpc.NewServer(append(options, grpc.MaxRecvMsgSize(maxRequestBytes))...)
		},
	})
}

// surviveBrokenPipes makes a write to stderr fail instead of killing the process when the Nomad agent has died, so
// that a new agent can reattach to this process. It handles SIGPIPE instead of ignoring it, because the plugin's
// tasks would inherit an ignored signal.
func surviveBrokenPipes() {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
}
