package main

import (
	"context"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/node/gpu"
	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// linkReporter passes the newest inventory to the goroutine that sends it to gangd.
type linkReporter struct{ inventories chan []*linkpb.Gpu }

func newLinkReporter(ctx context.Context, c config, log hclog.Logger) reporter {
	r := linkReporter{inventories: make(chan []*linkpb.Gpu, 1)}
	resolvers := []link.Resolver{link.Static(c.GangdAddresses)}
	if c.ConsulAddress != "" {
		resolvers = append(resolvers, link.ConsulCatalog(c.ConsulAddress, c.ConsulToken))
	}
	resolver := link.Chain(resolvers...)
	cfg := link.ClientConfig{Resolver: resolver, Credentials: c.credentials(), Log: log.Named("link")}
	go func() { _ = link.RunDevice(ctx, cfg, r.inventories) }() // returns when ctx ends
	return r
}

// Report queues an inventory, replacing any that has not been sent yet. It must be called from only one goroutine.
func (r linkReporter) Report(inventory gpu.Inventory) {
	select {
	case <-r.inventories:
	default:
	}
	r.inventories <- linkGPUs(inventory)
}

func linkGPUs(inventory gpu.Inventory) []*linkpb.Gpu {
	gpus := make([]*linkpb.Gpu, 0, len(inventory.GPUs))
	for _, s := range inventory.GPUs {
		gpus = append(gpus, &linkpb.Gpu{
			Uuid:         s.GPU.UUID,
			Index:        uint32(s.GPU.Index),
			Model:        s.GPU.Model,
			MemoryMib:    s.GPU.MemoryMiB,
			NumaNode:     int32(s.GPU.NUMANode),
			NvlinkIsland: uint32(s.GPU.Island),
			PciBusId:     s.GPU.PCIBusID,
			Healthy:      s.Healthy,
			Reason:       s.Reason,
			Failed:       s.Failed,
			Unresponsive: s.Unresponsive,

			ForeignUse:        s.Foreign.Reason,
			ForeignUseCertain: s.Foreign.Certain,
		})
	}
	return gpus
}
