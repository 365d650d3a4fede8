package task

import (
	"context"
	"os"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/auth/tlsconfig"
	"github.com/gangd/gangd/internal/mailbox"
	"github.com/gangd/gangd/internal/node/gpu"
	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/internal/video/validation"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/mountwatch"
	"github.com/gangd/gangd/plugins/driver/spool"
)

const (
	inventoryFirst = time.Second
	inventoryLimit = 30 * time.Second
	// gcAge is the age after which Nomad no longer needs the directory of a lane whose keeper is dead. maxGCLanes
	// limits the lanes that one garbage collection removes.
	gcAge      = time.Hour
	maxGCLanes = 256
)

// heartbeat runs the node's link to gangd, and sends heartbeats until ctx ends. gangd identifies nodes by their GPUs,
// so it starts only once NVML has listed them.
func (d *Driver) heartbeat(ctx context.Context, c nodeConfig, uploader *spool.Uploader) {
	uuids := d.awaitInventory(ctx, c)
	host, err := os.Hostname()
	if err != nil {
		d.log.Warn("failed to determine the node name", "error", err)
	}
	host = strings.ToValidUTF8(host, "?") // Linux allows any bytes in a host name, but a protobuf string must be UTF-8
	notices := d.watchNotices(ctx, c)
	checks := d.startChecker(ctx, c)
	decoders := d.offerDecoders(ctx, c)
	cache := d.startCache(ctx, c)
	go d.watchDisk(ctx, c, func() {
		spool.DropCopies(c.StateDir)
		d.reclaimTenantCaches(c)
		cache.Trim()
	})
	go d.sweepTenantCaches(ctx, c)
	mounts := mountwatch.New()
	go mounts.Run(ctx, d.log, func() { mailbox.Notify(d.changed) })
	hello := func() *linkpb.NodeHello {
		// Read this before the exits, so that a lane that ends meanwhile is in one of the two lists.
		live := liveOrUnflushedLanes(c.StateDir)
		return &linkpb.NodeHello{
			Protocol: link.Protocol, Host: host, BootId: link.BootID(), PluginVersion: d.version,
			GpuUuids: uuids, BeatMillis: uint32(c.BeatMillis), Spot: c.Spot != "", Notice: notices.current(time.Now()), ClockMillis: time.Now().UnixMilli(),
			Problem: d.selfCheck.currentProblem(), Live: live, Address: checks.probeAddress(), Uploading: spool.HasPendingUploads(c.StateDir),
			Certificate: validity(tlsconfig.ChainValidity(c.CertFile)), Ca: validity(tlsconfig.CAValidity(c.CAFile)), Decoders: decoders.Load(),
			Shutdown: announcedShutdown(c.StateDir), DiskPressure: d.disk.Report(), UploadsFailing: spool.HasFailingUploads(c.StateDir),
			HungMounts: mounts.Hung(), Uploads: uploader.Uploads(), Exits: spool.Exits(c.StateDir, live.GetLanes()),
		}
	}
	go d.repeatHello(ctx)
	go d.watchUnflushed(ctx, c.StateDir)
	go d.watchShutdown(ctx, c.StateDir)
	interval := time.Duration(c.BeatMillis) * time.Millisecond
	err = link.RunNode(ctx, link.ClientConfig{Resolver: c.resolver(), Credentials: c.credentials(), Log: d.log}, interval, link.Node{
		Hello: hello, Cache: cache, Changed: notices.changed, Check: checks.run, Decode: validation.Serve, Samples: d.startSampling(ctx, c, uuids),
		LaneNamespace: d.namespace.set, Relay: startRelay(ctx, c.StateDir, d.log),
	})
	d.log.Info("node heartbeat stopped", "error", err)
}

func (c nodeConfig) resolver() link.Resolver {
	if c.ConsulAddr == "" {
		return link.Static(c.GangdAddrs)
	}
	return link.Chain(link.Static(c.GangdAddrs), link.ConsulCatalog(c.ConsulAddr, c.ConsulToken))
}

func validity(v auth.Validity) *linkpb.Validity {
	return &linkpb.Validity{FromMillis: v.From, UntilMillis: v.Until}
}

// awaitInventory returns the UUIDs of the node's GPUs as soon as they can be read.
func (d *Driver) awaitInventory(ctx context.Context, c nodeConfig) []string {
	for delays := retry.Exponential(inventoryFirst, inventoryLimit); ; {
		uuids, err := readInventory(c, d.log)
		if len(uuids) > 0 {
			return uuids
		}
		wait := delays.NextBackOff()
		d.log.Warn("waiting for GPU discovery before registering the node with gangd", "error", err, "again_in", wait)
		if retry.Sleep(ctx, wait) != nil {
			return nil
		}
	}
}

func readInventory(c nodeConfig, log hclog.Logger) ([]string, error) {
	config := c.gpuConfig()
	config.Log = log
	library, err := gpu.Open(config)
	if err != nil {
		return nil, err
	}
	defer library.Close()
	gpus, err := library.GPUs() // even on an error, it returns the GPUs that can be read
	uuids := make([]string, len(gpus))
	for i, g := range gpus {
		uuids[i] = g.UUID
	}
	return uuids, err
}

// collectGarbage removes the lanes that Nomad never destroyed, because its agent or its data was gone when they ended.
func collectGarbage(stateDir string, log hclog.Logger) {
	dirs, err := lane.List(stateDir)
	if err != nil {
		log.Warn("failed to garbage-collect old lanes", "error", err)
	}
	collected := 0
	for _, dir := range dirs {
		info, err := os.Stat(string(dir))
		if err != nil || time.Since(info.ModTime()) < gcAge {
			continue
		}
		cfg, err := dir.Config()
		if err != nil {
			continue // not a lane's directory
		}
		k, err := dir.Keeper()
		if err == nil && k.Alive() {
			continue
		}
		leftover := &task{name: cfg.TaskName, dir: dir, allocDir: cfg.AllocDir, keeper: k.Ref}
		if err := leftover.destroy(log); err != nil {
			log.Warn("failed to garbage-collect a lane", "lane", dir, "error", err)
			continue
		}
		collected++
		if collected == maxGCLanes {
			return
		}
	}
}
