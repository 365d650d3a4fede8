package plugin_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/nomad/plugin/plugintest"
	"github.com/gangd/gangd/internal/nomad/plugin/proto/devicepb"
	"github.com/gangd/gangd/internal/nomad/plugin/proto/driverpb"
)

const testTimeout = 10 * time.Second

func timeoutContext(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	return ctx
}

func gpuGroup(name string, devices ...plugin.Device) plugin.DeviceGroup {
	return plugin.DeviceGroup{Vendor: "gangd", Type: "gpu", Name: name, Devices: devices}
}

// summarize describes a snapshot as its groups and their devices, with "!" after each unhealthy device.
func summarize(snapshot *devicepb.FingerprintResponse) string {
	var parts []string
	for _, group := range snapshot.GetDeviceGroup() {
		name := group.GetDeviceName()
		for _, device := range group.GetDevices() {
			name += " " + device.GetID()
			if !device.GetHealthy() {
				name += "!"
			}
		}
		parts = append(parts, name)
	}
	return strings.Join(parts, ", ")
}

func TestFingerprint_SendsOnlyValidChanges(t *testing.T) {
	one := plugin.Device{ID: "1", Healthy: true}
	two := plugin.Device{ID: "2", Healthy: true}
	unhealthy := plugin.Device{ID: "1", HealthDescription: "XID 79"}
	with := func(attribute plugin.Attribute) plugin.DeviceGroup {
		group := gpuGroup("refused", one)
		group.Attributes = map[string]plugin.Attribute{"a": attribute}
		return group
	}
	device := &fakeDevice{inventory: [][]plugin.DeviceGroup{
		{},
		{gpuGroup("a", one, two), gpuGroup("b")},
		{gpuGroup("a", one, two), gpuGroup("b")},
		{gpuGroup("b"), gpuGroup("a", two, one)},
		{gpuGroup("refused", plugin.Device{})},
		{gpuGroup("refused", one, one)},
		{gpuGroup("refused"), gpuGroup("refused")},
		{{Vendor: "refused", Type: "gpu"}},
		{with(plugin.Attribute{})},
		{with(plugin.IntAttribute(1, "furlong"))},
		{gpuGroup("a", unhealthy, two), gpuGroup("b")},
	}}
	client := plugintest.ServeDevice(t, device)
	stream, err := client.Device.Fingerprint(timeoutContext(t), nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"", "a 1 2, b", "a 1! 2, b"} {
		snapshot, err := stream.Recv()
		if err != nil || summarize(snapshot) != want {
			t.Fatalf("received %q, %v, want %q", summarize(snapshot), err, want)
		}
	}
}

// flakyDevice returns early from every call of Fingerprint, with or without an error.
type flakyDevice struct {
	fakeDevice
	calls atomic.Int32
}

func (d *flakyDevice) Fingerprint(_ context.Context, report func([]plugin.DeviceGroup)) error {
	switch d.calls.Add(1) {
	case 1:
		report([]plugin.DeviceGroup{gpuGroup("first")})
		return errors.New("NVML is gone")
	case 2:
		return nil
	case 3:
		report([]plugin.DeviceGroup{gpuGroup("first")})
		return errors.New("NVML is gone again")
	}
	report([]plugin.DeviceGroup{gpuGroup("second")})
	return nil
}

func TestFingerprint_RestartsAfterEarlyReturn(t *testing.T) {
	device := &flakyDevice{}
	conn := plugintest.Connect(t, plugin.FastRetryDeviceSet(device, hclog.NewNullLogger()))
	ctx, cancel := context.WithCancel(timeoutContext(t))
	stream, err := devicepb.NewDevicePluginClient(conn).Fingerprint(ctx, nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"first", "second"} {
		snapshot, err := stream.Recv()
		if err != nil || summarize(snapshot) != want {
			t.Fatalf("received %q, %v, want %q", summarize(snapshot), err, want)
		}
	}
	for device.calls.Load() < 10 { // Fingerprint is still restarted, and the stream stays open
		if ctx.Err() != nil {
			t.Fatal("Fingerprint is not called again")
		}
	}
	cancel()
	if _, err := stream.Recv(); status.Code(err) != codes.Canceled {
		t.Errorf("the stream ended with %v before Nomad ended it", err)
	}
}

func TestStats_StreamStaysOpenWithoutReporter(t *testing.T) {
	client := plugintest.ServeDevice(t, struct{ plugin.DevicePlugin }{&fakeDevice{}})
	ctx, cancel := context.WithCancel(timeoutContext(t))
	stream, err := client.Device.Stats(ctx, &devicepb.StatsRequest{})
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() {
		_, err := stream.Recv()
		ended <- err
	}()
	if _, err := client.Device.Reserve(ctx, &devicepb.ReserveRequest{}); err != nil { // the server still handles other calls
		t.Fatal(err)
	}
	select {
	case err := <-ended:
		t.Fatalf("the stream ended by itself: %v", err)
	default:
	}
	cancel()
	if err := <-ended; status.Code(err) != codes.Canceled {
		t.Errorf("the stream ended with %v, want Canceled", err)
	}
}

// flakyDriver reports each health state twice, and returns early from its streaming methods.
type flakyDriver struct{ fakeDriver }

func (*flakyDriver) Fingerprint(_ context.Context, report func(plugin.Fingerprint)) error {
	for _, health := range []plugin.Health{plugin.HealthUndetected, plugin.HealthUnhealthy, plugin.HealthHealthy} {
		report(plugin.Fingerprint{Health: health})
		report(plugin.Fingerprint{Health: health})
		report(plugin.Fingerprint{Attributes: map[string]plugin.Attribute{"a": {}}})
	}
	return errors.New("fingerprint failed")
}

func (*flakyDriver) TaskEvents(_ context.Context, report func(plugin.TaskEvent)) error {
	report(plugin.TaskEvent{Message: "the same"})
	return nil
}

func TestDriverStreams_RestartAfterEarlyReturn(t *testing.T) {
	conn := plugintest.Connect(t, plugin.FastRetryDriverSet(&flakyDriver{}, hclog.NewNullLogger()))
	client := driverpb.NewDriverClient(conn)
	fingerprints, err := client.Fingerprint(timeoutContext(t), nil)
	if err != nil {
		t.Fatal(err)
	}
	var healths []driverpb.FingerprintResponse_HealthState
	for range 5 {
		fingerprint, err := fingerprints.Recv()
		if err != nil {
			t.Fatal(err)
		}
		healths = append(healths, fingerprint.GetHealth())
	}
	if want := []driverpb.FingerprintResponse_HealthState{0, 1, 2, 0, 1}; !slices.Equal(healths, want) {
		t.Errorf("received %v, want %v", healths, want)
	}
	events, err := client.TaskEvents(timeoutContext(t), nil)
	if err != nil {
		t.Fatal(err)
	}
	for range 3 { // identical events are not deduplicated
		if event, err := events.Recv(); err != nil || event.GetMessage() != "the same" {
			t.Fatalf("received %v, %v", event, err)
		}
	}
}
