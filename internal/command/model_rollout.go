package command

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/retry"
)

func modelPrefetch(flags *flag.FlagSet) modelAction {
	var nodes paths
	flags.Var(&nodes, "node", "Download to the node with this `NAME` or ID. May be repeated.")
	count := flags.Int("nodes", 0, "Download to `N` nodes. Default: all.")
	detach := flags.Bool("detach", false, "Do not wait for the downloads.")
	return func(ctx context.Context, c *modelCall) (any, error) {
		if len(nodes) > 0 && *count != 0 {
			return nil, usageError("specify only one of -node and -nodes")
		}
		m, err := c.client.PrefetchModel(ctx, c.name, client.PrefetchRequest{Version: c.version, Nodes: nodes, Count: *count})
		if err != nil || *detach {
			return m, err
		}
		version := cmp.Or(c.version, m.Current)
		return c.await(ctx, m, func(m client.RegistryModel) (string, error) {
			v, err := findVersion(m, version)
			if err != nil {
				return "", err
			}
			return prefetchProgress(slices.DeleteFunc(slices.Clone(v.Usage.Nodes), func(n client.VersionCopy) bool {
				return len(nodes) > 0 && !slices.Contains(nodes, n.Name) && !slices.Contains(nodes, n.Node)
			}))
		})
	}
}

func prefetchProgress(all []client.VersionCopy) (string, error) {
	ready, failed := copiesIn(all, "ready"), copiesIn(all, "failed")
	switch {
	case len(all) == 0:
		return "", errors.New("no node is downloading the version: check that nodes are ready and have a weights cache")
	case len(ready)+len(failed) < len(all):
		return fmt.Sprintf("%d of %d nodes have the files", len(ready), len(all)), nil
	case len(failed) > 0:
		return "", fmt.Errorf("the download failed on %d of %d nodes; %s: %s", len(failed), len(all), failed[0].Name, failed[0].Reason)
	}
	return "", nil
}

func modelRollout(flags *flag.FlagSet) modelAction {
	var req client.RolloutRequest
	flags.IntVar(&req.Percent, "percent", 10, "Send `N` percent of new requests to the version.")
	flags.IntVar(&req.Nodes, "nodes", 0, "Prefetch to `N` nodes. Default: all.")
	flags.IntVar(&req.WarmLanes, "warm", 0, "Load the version in `N` lanes before it receives requests.")
	flags.StringVar(&req.Template, "template", "", "The template `NAME` of those lanes. Default: that of the video model.")
	flags.IntVar(&req.LaneGPUs, "lane-gpus", 0, "Give each of those lanes `N` GPUs. Default: as for the video model.")
	detach := flags.Bool("detach", false, "Do not wait until the version receives requests.")
	return func(ctx context.Context, c *modelCall) (any, error) {
		if req.Version = c.version; c.version == "" {
			return nil, usageError(`expected NAME@VERSION; "gangd model list" shows the versions`)
		}
		m, err := c.client.RollOutModel(ctx, c.name, req)
		if err != nil || *detach {
			return m, err
		}
		return c.await(ctx, m, func(m client.RegistryModel) (string, error) {
			switch r := m.Rollout; {
			case strings.HasPrefix(m.Current, c.version):
			case r == nil || !strings.HasPrefix(r.Version, c.version):
				return "", errors.New("the rollout was rolled back")
			case r.Phase != client.RolloutServing:
				return rolloutText(r), nil
			}
			return "", nil
		})
	}
}

func modelPromote(*flag.FlagSet) modelAction {
	return func(ctx context.Context, c *modelCall) (any, error) {
		return c.client.PromoteModel(ctx, c.name, c.version)
	}
}

func modelRollback(*flag.FlagSet) modelAction {
	return func(ctx context.Context, c *modelCall) (any, error) {
		if c.version != "" {
			return nil, usageError(`rollback takes no version; use "gangd model promote" to select one`)
		}
		return c.client.RollBackModel(ctx, c.name)
	}
}

// await polls a model and reports what pending returns, until that is empty.
func (c *modelCall) await(ctx context.Context, m client.RegistryModel, pending func(client.RegistryModel) (string, error)) (client.RegistryModel, error) {
	for {
		text, err := pending(m)
		if text == "" {
			return m, err
		}
		c.report(text)
		if err := retry.Sleep(ctx, modelPollInterval); err != nil {
			return m, err
		}
		if next, err := c.client.RegistryModel(ctx, c.name); err == nil {
			m = next
		} else if client.ErrorCode(err) != client.CodeNotLeading {
			return m, err
		}
	}
}
