package main

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/node/gpu"
	"github.com/gangd/gangd/internal/retry"
)

// These are the first and the longest delay between attempts to open NVML. Opening fails, for example, while a node
// boots and its driver is not loaded yet.
const (
	reopenFirst = time.Second
	reopenMax   = time.Minute
)

// view is a snapshot of the node's GPUs.
type view struct {
	// scanned is true once the first attempt to list the GPUs has finished, even if NVML could not be opened and no
	// GPU can be offered.
	scanned   bool
	inventory gpu.Inventory
	// library is nil while NVML is not open.
	library *gpu.Library
}

// node monitors the GPUs of this node, and holds the latest view of them for Nomad's calls.
type node struct {
	config   gpu.Config
	reporter reporter
	log      hclog.Logger

	mu      sync.Mutex
	view    view
	changed chan struct{}
}

func newNode(c gpu.Config, r reporter, log hclog.Logger) *node {
	return &node{config: c, reporter: r, log: log, changed: make(chan struct{})}
}

// latest returns the latest view, and a channel that is closed when a newer view replaces it.
func (n *node) latest() (view, <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.view, n.changed
}

func (n *node) publish(v view) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.view = v
	close(n.changed)
	n.changed = make(chan struct{})
}

// run opens NVML, retrying until that succeeds, and monitors the GPUs until ctx ends.
func (n *node) run(ctx context.Context) {
	for delays := retry.Exponential(reopenFirst, reopenMax); ; {
		err := n.watch(ctx)
		if ctx.Err() != nil {
			return
		}
		pause := delays.NextBackOff()
		n.log.Error("no GPUs available; retrying NVML", "retry_in", pause.String(), "error", err)
		if v, _ := n.latest(); !v.scanned {
			n.publish(view{scanned: true})
		}
		if retry.Sleep(ctx, pause) != nil {
			return
		}
	}
}

// watch opens NVML and monitors the GPUs. It returns when ctx ends, or if it cannot open NVML or list the GPUs.
func (n *node) watch(ctx context.Context) error {
	library, err := gpu.Open(n.config)
	if err != nil {
		return err
	}
	monitor, err := gpu.NewMonitor(gpu.MonitorConfig{
		Library: library,
		Log:     n.log,
		Inspect: inspector{proc: "/proc", simulated: !library.Real()}.inspect,
		Changed: func(inventory gpu.Inventory) {
			inventory = toValidUTF8(inventory)
			n.reporter.Report(inventory)
			n.publish(view{scanned: true, inventory: inventory, library: library})
		},
	})
	if err != nil {
		return errors.Join(err, library.Close())
	}
	// NVML stays loaded until the process exits, because probes and measurements may outlive ctx.
	monitor.Run(ctx)
	return nil
}

// toValidUTF8 replaces invalid UTF-8 in the strings that come from the driver or the system. Otherwise the GPU could
// be reported to neither Nomad nor gangd. IDs need no change, because they have fixed formats.
func toValidUTF8(inventory gpu.Inventory) gpu.Inventory {
	sanitize := func(s string) string { return strings.ToValidUTF8(s, "?") }
	inventory.DriverVersion = sanitize(inventory.DriverVersion)
	inventory.GPUs = slices.Clone(inventory.GPUs)
	for i := range inventory.GPUs {
		s := &inventory.GPUs[i]
		s.Reason = sanitize(s.Reason)
		s.GPU.Name = sanitize(s.GPU.Name)
		s.GPU.Model = sanitize(s.GPU.Model)
		s.Foreign.Reason = sanitize(s.Foreign.Reason)
	}
	return inventory
}
