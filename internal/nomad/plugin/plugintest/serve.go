package plugintest

import (
	"io"
	"sync"
	"testing"

	"github.com/hashicorp/go-hclog"
	goplugin "github.com/hashicorp/go-plugin"
	"google.golang.org/grpc"

	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/nomad/plugin/proto/basepb"
	"github.com/gangd/gangd/internal/nomad/plugin/proto/devicepb"
	"github.com/gangd/gangd/internal/nomad/plugin/proto/driverpb"
)

// Device holds the gRPC clients of a device plugin.
type Device struct {
	Base   basepb.BasePluginClient
	Device devicepb.DevicePluginClient
}

// Driver holds the gRPC clients of a driver plugin.
type Driver struct {
	Base   basepb.BasePluginClient
	Driver driverpb.DriverClient
}

// ServeDevice serves implementation over gRPC in this process, until the test ends. The plugin logs to the test's log.
func ServeDevice(t testing.TB, implementation plugin.DevicePlugin) Device {
	t.Helper()
	conn := Connect(t, plugin.DeviceSet(implementation, Logger(t)))
	return Device{Base: basepb.NewBasePluginClient(conn), Device: devicepb.NewDevicePluginClient(conn)}
}

// ServeDriver serves implementation over gRPC in this process, until the test ends. The plugin logs to the test's log.
func ServeDriver(t testing.TB, implementation plugin.DriverPlugin) Driver {
	t.Helper()
	conn := Connect(t, plugin.DriverSet(implementation, Logger(t)))
	return Driver{Base: basepb.NewBasePluginClient(conn), Driver: driverpb.NewDriverClient(conn)}
}

// Connect serves a plugin set until the test ends.
func Connect(t testing.TB, set goplugin.PluginSet) *grpc.ClientConn {
	t.Helper()
	client, server := goplugin.TestPluginGRPCConn(t, false, set)
	t.Cleanup(func() {
		client.Conn.Close() // client.Close would also stop the server, and race with Stop
		server.Stop()
	})
	return client.Conn
}

// Logger returns a logger that writes to the test's log until the test ends.
func Logger(t testing.TB) hclog.Logger {
	output := &testOutput{writer: t.Output()}
	t.Cleanup(output.end)
	return hclog.New(&hclog.LoggerOptions{Level: hclog.Trace, Output: output, DisableTime: true})
}

// testOutput discards output after the test has ended, when the test's own writer would panic.
type testOutput struct {
	mu     sync.Mutex
	writer io.Writer
}

func (o *testOutput) Write(line []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.writer.Write(line)
}

func (o *testOutput) end() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.writer = io.Discard
}
