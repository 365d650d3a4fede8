package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/node/gpu"
	"github.com/gangd/gangd/internal/node/gpulist"
)

// listGPUs writes what this plugin would report about the host's real GPUs. NVML stays open until the process exits.
func listGPUs(ctx context.Context, out io.Writer) error {
	library, err := gpu.Open(gpu.Config{NVML: gpu.NVMLReal})
	if err != nil {
		return err
	}
	monitor, err := gpu.NewMonitor(gpu.MonitorConfig{Library: library, Log: hclog.NewNullLogger(), Inspect: inspector{proc: "/proc"}.inspect})
	if err != nil {
		return err
	}
	inventory := toValidUTF8(monitor.RunOnce(ctx))
	if len(inventory.GPUs) == 0 {
		return errors.New("the NVIDIA driver is loaded, but reports no GPU: check nvidia-smi and dmesg, and give a container its GPUs with --gpus all")
	}
	list := gpulist.List{DriverVersion: inventory.DriverVersion}
	for _, s := range inventory.GPUs {
		list.GPUs = append(list.GPUs, gpulist.GPU{Index: s.GPU.Index, Model: s.GPU.Model, Fault: s.Reason, ForeignUse: s.Foreign.Reason})
	}
	return json.NewEncoder(out).Encode(list)
}
