package plugin_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/nomad/plugin/plugintest"
)

// These tests encode the messages that Nomad v1.6.1 sends and expects from their field numbers. They avoid the
// generated code, so that they detect a mistake in a .proto file.

// number encodes a varint field, and text encodes a string, bytes or message field. Lengths and values must be below
// 128, so that each varint is one byte.
func number(field, value byte) string { return string([]byte{field << 3, value}) }
func text(field byte, content string) string {
	return string([]byte{field<<3 | 2, byte(len(content))}) + content
}
func message(field byte, parts ...string) string {
	var content string
	for _, part := range parts {
		content += part
	}
	return text(field, content)
}

// canonical sorts the fields of an encoded message, and of every field that parses as a nested message. Encoders may
// write fields in any order.
func canonical(encoded string) string {
	var fields []string
	for rest := []byte(encoded); len(rest) > 0; {
		_, kind, tag := protowire.ConsumeTag(rest)
		if tag < 0 {
			return encoded // not a message
		}
		length := protowire.ConsumeFieldValue(1, kind, rest[tag:])
		if length < 0 {
			return encoded
		}
		field := string(rest[:tag+length])
		if kind == protowire.BytesType {
			content, _ := protowire.ConsumeBytes(rest[tag:])
			field = field[:len(field)-len(content)] + canonical(string(content))
		}
		fields = append(fields, field)
		rest = rest[tag+length:]
	}
	slices.Sort(fields)
	return strings.Join(fields, "")
}

// rawCodec is a gRPC codec for messages that are already encoded.
type rawCodec struct{}

func (rawCodec) Name() string { return "proto" }
func (rawCodec) Marshal(v any) (mem.BufferSlice, error) {
	return mem.BufferSlice{mem.SliceBuffer(*v.(*[]byte))}, nil
}
func (rawCodec) Unmarshal(data mem.BufferSlice, v any) error {
	*v.(*[]byte) = data.Materialize()
	return nil
}

var _ encoding.CodecV2 = rawCodec{}

func exchange(t *testing.T, conn *grpc.ClientConn, method, request string) (string, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, method, grpc.ForceCodecV2(rawCodec{}))
	if err != nil {
		t.Fatal(err)
	}
	out := []byte(request)
	if err := stream.SendMsg(&out); err != nil {
		t.Fatal(err)
	}
	if err := stream.CloseSend(); err != nil {
		t.Fatal(err)
	}
	var in []byte
	err = stream.RecvMsg(&in)
	return string(in), err
}

func TestDevice_WireFormat(t *testing.T) {
	device := &fakeDevice{
		reservation: plugin.Reservation{
			Env:     map[string]string{"K": "v"},
			Devices: []plugin.DeviceNode{{TaskPath: "/dev/a", HostPath: "/dev/b", Permissions: "rw"}},
		},
		inventory: [][]plugin.DeviceGroup{{{
			Vendor: "gangd", Type: "gpu", Name: "GPU-1",
			Devices:    []plugin.Device{{ID: "GPU-1", Healthy: true, HealthDescription: "ok", PCIBusID: "0:3b"}},
			Attributes: map[string]plugin.Attribute{"memory": plugin.IntAttribute(80, "GiB")},
		}}},
		stats: []plugin.DeviceGroupStats{{Vendor: "gangd", Type: "gpu", Name: "GPU-1",
			Devices: map[string]plugin.DeviceStats{"GPU-1": {
				Summary: plugin.IntRatioStat(3, 80, "MiB", "memory"),
				Stats:   map[string]plugin.Stat{"s": plugin.StringStat("x", "")}, At: time.Unix(5, 0),
			}},
		}},
	}
	conn := plugintest.Connect(t, plugin.DeviceSet(device, plugintest.Logger(t)))
	const base, kind = "/hashicorp.nomad.plugins.base.proto.BasePlugin/", "/hashicorp.nomad.plugins.device.DevicePlugin/"
	for _, test := range []struct{ method, request, response string }{
		{base + "PluginInfo", "", number(1, 3) + text(2, "v0.1.0") + text(3, "1.2.3") + text(4, "fake")},
		{base + "ConfigSchema", "", message(1, message(1, message(1, text(1, "on"),
			message(2, message(9, message(1, message(3, text(1, "on"), text(2, "bool"))), message(2, message(10, text(1, "true")))))))),
		},
		{base + "SetConfig", text(1, "\x81\xa2on\xc3") + message(2, message(1, number(1, 9), number(2, 8))) + text(3, "v0.1.0"), ""},
		{kind + "Fingerprint", "", message(1, text(1, "gangd"), text(2, "gpu"), text(3, "GPU-1"),
			message(4, text(1, "GPU-1"), number(2, 1), text(3, "ok"), message(4, text(1, "0:3b"))),
			message(5, text(1, "memory"), message(2, number(2, 80), text(5, "GiB"))))},
		{kind + "Reserve", text(1, "GPU-1") + text(1, "GPU-2"), message(1, message(1, text(1, "K"), text(2, "v")),
			message(3, text(1, "/dev/a"), text(2, "/dev/b"), text(3, "rw")))},
		{kind + "Stats", message(1, number(1, 7)), message(1, text(1, "gangd"), text(2, "gpu"), text(3, "GPU-1"),
			message(4, text(1, "GPU-1"), message(2,
				message(1, message(3, number(1, 3)), message(4, number(1, 80)), text(7, "MiB"), text(8, "memory")),
				message(2, message(2, text(1, "s"), message(2, message(5, text(1, "x"))))),
				message(3, number(1, 5)))))},
	} {
		response, err := exchange(t, conn, test.method, test.request)
		if err != nil || canonical(response) != canonical(test.response) {
			t.Errorf("%s:\n%q, %v, want\n%q", test.method, response, err, test.response)
		}
	}
	if !device.on || !slices.Equal(device.reserved, []string{"GPU-1", "GPU-2"}) || device.interval != 7*time.Second {
		t.Errorf("the plugin received on=%v, IDs %q, interval %v", device.on, device.reserved, device.interval)
	}
}

func TestDriver_WireFormat(t *testing.T) {
	driver := &fakeDriver{
		started: plugin.Started{Version: 2, State: []byte("pid 7")},
		exit:    plugin.ExitResult{Code: 3, Signal: 9, OOMKilled: true, Message: "out of memory"},
		usage: plugin.TaskUsage{At: time.Unix(5, 0), Total: plugin.Usage{
			CPU:    map[plugin.CPUMeasure]float64{plugin.CPUThrottledPeriods: 4, plugin.CPUThrottledNanos: 6},
			Memory: map[plugin.MemoryMeasure]uint64{plugin.MemoryUsage: 11, plugin.MemoryRSS: 10},
		}},
	}
	conn := plugintest.Connect(t, plugin.DriverSet(driver, plugintest.Logger(t)))
	const kind = "/hashicorp.nomad.plugins.drivers.proto.Driver/"
	// Field 50 represents a field of a newer Nomad version. The handle must preserve it.
	config := text(1, "id") + text(3, "\x80") + "\x92\x03\x01x"
	id := text(1, "id")
	for _, test := range []struct{ method, request, response string }{
		{"Init", "", ""},
		{"Capabilities", "", message(1, number(1, 1), number(2, 1), text(4, "\x00"))},
		{"Fingerprint", "", message(1, text(1, "driver.gang.version"), message(2, text(3, "1"))) + number(2, 2) + text(3, "ready")},
		{"StartTask", message(1, config), message(3, number(1, 2), message(2, config), number(3, 1), text(4, "pid 7"))},
		{"WaitTask", id, message(1, number(1, 3), number(2, 9), number(3, 1)) + text(2, "out of memory")},
		{"StopTask", id + message(2, number(1, 5)) + text(3, "SIGINT"), ""},
		{"DestroyTask", id + number(2, 1), ""},
		{"TaskStats", id + message(2, number(1, 1)), message(1, id, message(2, number(1, 5)), message(3,
			message(1, number(4, 4), number(5, 6), text(7, "\x03\x04")),
			message(2, number(1, 10), text(6, "\x00\x05"), number(7, 11))))},
		{"TaskEvents", "", text(1, "id") + text(2, "alloc") + text(3, "task") + message(4, number(1, 5)) + text(5, "gang a runs") +
			message(6, text(1, "gang"), text(2, "a"))},
		{"SignalTask", id + text(2, "SIGHUP"), ""},
		{"ExecTask", id + text(2, "echo") + text(2, "x") + message(3, number(1, 2)), text(1, "echo x") + text(2, "no error") + message(3, number(1, 4))},
		{"Shutdown", "", ""},
	} {
		response, err := exchange(t, conn, kind+test.method, test.request)
		if err != nil || canonical(response) != canonical(test.response) {
			t.Errorf("%s:\n%q, %v, want\n%q", test.method, response, err, test.response)
		}
	}
	want := []string{
		`start id ""`, "wait id", "stop id 5s SIGINT", "destroy id true", "stats id 1s", "signal id SIGHUP",
		"exec id [echo x] 2s",
	}
	if calls := driver.calls(); !slices.Equal(calls, want) {
		t.Errorf("the driver received\n%q, want\n%q", calls, want)
	}
}

// Nomad acts on these status codes, so a code from the plugin's own gRPC calls must not leak.
func TestErrors_DoNotLeakStatusCodes(t *testing.T) {
	unavailable := status.Error(codes.Unavailable, "keeper is gone")
	for _, test := range []struct {
		name string
		err  error
		code codes.Code
		text string
	}{
		{"plain", fmt.Errorf("no cgroup"), codes.Unknown, "no cgroup"},
		{"not found", fmt.Errorf("inspect: %w", plugin.ErrTaskNotFound), codes.NotFound, "task not found for given id"},
		{"status", fmt.Errorf("ask: %w", unavailable), codes.Unknown, "ask: " + unavailable.Error()},
		{"own deadline", context.DeadlineExceeded, codes.Unknown, "context deadline exceeded"},
	} {
		client := plugintest.ServeDriver(t, &fakeDriver{err: test.err})
		_, err := client.Driver.StartTask(t.Context(), nil)
		got := status.Convert(err)
		if got.Code() != test.code || got.Message() != test.text || len(got.Details()) > 0 {
			t.Errorf("%s: %v, want %v %q", test.name, err, test.code, test.text)
		}
	}
}
