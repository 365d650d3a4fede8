package task

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"

	"github.com/gangd/gangd/internal/fleet/weights/transfer"
)

const maxWeightsMiB = 1 << 30

func (c nodeConfig) checkWeights() error {
	switch {
	case !filepath.IsAbs(c.WeightsDir):
		return fmt.Errorf("weights_dir: %q is not an absolute path", c.WeightsDir)
	case c.WeightsMaxMiB < 0 || c.WeightsMaxMiB > maxWeightsMiB:
		return fmt.Errorf("weights_max_mib: %d is not between 0 and %d", c.WeightsMaxMiB, maxWeightsMiB)
	case c.WeightsPort < 0 || c.WeightsPort > math.MaxUint16:
		return fmt.Errorf("weights_port: %d is not between 0 and %d", c.WeightsPort, math.MaxUint16)
	}
	return nil
}

// startCache runs the node's weights cache until ctx ends.
func (d *Driver) startCache(ctx context.Context, c nodeConfig) *transfer.Node {
	node := transfer.New(transfer.Config{
		Dir: c.WeightsDir, LimitBytes: int64(c.WeightsMaxMiB) << 20,
		Reserve: c.volume(c.WeightsDir).Reserve,
		Host:    func(ctx context.Context) (string, error) { return d.peerHost(ctx, c) },
		Port:    c.WeightsPort, Ports: c.ports(), TLS: c.CAFile != "", Log: d.log.Named("weights"),
	})
	go node.Run(ctx)
	return node
}

// peerHost returns advertise_addr or its default. It returns an error while the default is only a guess, because the
// weights server keeps its address until the driver restarts.
func (d *Driver) peerHost(ctx context.Context, c nodeConfig) (string, error) {
	if c.AdvertiseAddr != "" {
		return c.AdvertiseAddr, nil
	}
	address, isGuess := d.address.find(ctx, c, routeSource)
	if isGuess {
		return "", errors.New("the default address is unknown until a gangd agent is found in Consul")
	}
	return address, nil
}
