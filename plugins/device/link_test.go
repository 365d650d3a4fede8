package main

import (
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/gangd/gangd/internal/node/gpu"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/nomad/plugin/plugintest"
)

// fakeLinkServer is a fake gangd that accepts device streams.
type fakeLinkServer struct {
	linkpb.UnimplementedLinkServer
	received chan []*linkpb.Gpu
}

func (s *fakeLinkServer) Device(stream grpc.BidiStreamingServer[linkpb.DeviceReport, linkpb.DeviceOrder]) error {
	leader := &linkpb.DeviceOrder{Order: &linkpb.DeviceOrder_Leader{Leader: &linkpb.Leader{Self: true}}}
	if err := stream.Send(leader); err != nil {
		return err
	}
	for {
		report, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil // the stream has ended
		}
		if err != nil {
			return err
		}
		s.received <- report.GetGpus()
	}
}

// The inventory is sent over the link, and a newer inventory replaces one that has not been sent yet.
func TestLinkReporter_SendsTheNewestInventory(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	gangd := &fakeLinkServer{received: make(chan []*linkpb.Gpu, 10)}
	server := grpc.NewServer()
	linkpb.RegisterLinkServer(server, gangd)
	go server.Serve(listener)
	t.Cleanup(server.Stop)

	r := newLinkReporter(t.Context(), config{GangdAddresses: []string{listener.Addr().String()}}, plugintest.Logger(t))
	for i := range 50 {
		r.Report(gpu.Inventory{GPUs: []gpu.Status{{
			GPU:    gpu.GPU{UUID: "GPU-a", Index: i, Model: "H100-80GB", MemoryMiB: 81920, NUMANode: -1, Island: 2, PCIBusID: "0000:01:00.0"},
			Reason: "XID 119", Unresponsive: true,
		}}})
	}
	for {
		select {
		case gpus := <-gangd.received:
			g := gpus[0]
			if g.GetIndex() != 49 {
				continue
			}
			if g.GetUuid() != "GPU-a" || g.GetModel() != "H100-80GB" || g.GetMemoryMib() != 81920 || g.GetNumaNode() != -1 ||
				g.GetNvlinkIsland() != 2 || g.GetPciBusId() != "0000:01:00.0" || g.GetHealthy() || g.GetReason() != "XID 119" || !g.GetUnresponsive() {
				t.Errorf("gangd received the wrong GPU status: %v", g)
			}
			return
		case <-time.After(5 * time.Second):
			t.Fatal("gangd did not receive the newest inventory within 5 s")
		}
	}
}

// The inventory can be reported to gangd and Nomad even if NVML returns invalid UTF-8.
func TestInventory_IsValidUTF8(t *testing.T) {
	reported := toValidUTF8(gpu.Inventory{DriverVersion: "550\xff", GPUs: []gpu.Status{{
		GPU: gpu.GPU{UUID: "GPU-a", Name: "H\xe9", Model: "H\xe9"}, Reason: "lost: \xff\xfe",
	}}})
	report := &linkpb.DeviceReport{Gpus: linkGPUs(reported)}
	if _, err := proto.Marshal(report); err != nil || report.Gpus[0].Reason != "lost: ?" {
		t.Errorf("inventory %+v: got report %v, %v; want valid UTF-8", reported, report, err)
	}
	if reported.DriverVersion != "550?" || reported.GPUs[0].GPU.Name != "H?" {
		t.Errorf("inventory for Nomad = %+v, want valid UTF-8", reported)
	}
}
