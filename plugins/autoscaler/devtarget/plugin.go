package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/nomad-autoscaler/plugins/base"
	"github.com/hashicorp/nomad-autoscaler/plugins/target"
	"github.com/hashicorp/nomad-autoscaler/sdk"
	"github.com/hashicorp/nomad-autoscaler/sdk/helper/nomad"
	"github.com/hashicorp/nomad-autoscaler/sdk/helper/scaleutils"
	"github.com/hashicorp/nomad/api"
)

const (
	// pluginName must equal the name of the binary.
	pluginName        = "gangd-dev-target"
	reconcileInterval = 250 * time.Millisecond
	// scaleInTimeout exceeds the Autoscaler's default drain deadline.
	scaleInTimeout = 20 * time.Minute
)

// targetPlugin behaves like the Autoscaler's cloud targets, including their limitations: it can reduce a group's size
// only by removing registered nodes.
type targetPlugin struct {
	log hclog.Logger

	mu              sync.Mutex
	dataDir, script string
	nomad           *scaleutils.ClusterScaleUtils
	groups          map[string]*group
}

var _ target.Target = (*targetPlugin)(nil)

func (*targetPlugin) PluginInfo() (*base.PluginInfo, error) {
	return &base.PluginInfo{Name: pluginName, PluginType: sdk.PluginTypeTarget}, nil
}

func (p *targetPlugin) SetConfig(config map[string]string) error {
	if config["data_dir"] == "" || config["script"] == "" {
		return errors.New("data_dir and script are required")
	}
	utils, err := scaleutils.NewClusterScaleUtils(nomad.ConfigFromNamespacedMap(config), p.log)
	if err != nil {
		return err
	}
	utils.ClusterNodeIDLookupFunc = func(n *api.Node) (string, error) { return n.ID, nil }
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dataDir = config["data_dir"]
	p.script = config["script"]
	p.nomad = utils
	if p.groups == nil {
		p.groups = make(map[string]*group)
	}
	return nil
}

// lookup returns the group of a policy's node class. From its first use, a group is
// reconciled until the plugin exits.
func (p *targetPlugin) lookup(config map[string]string) (*group, *scaleutils.ClusterScaleUtils, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	name := config[sdk.TargetConfigKeyClass]
	if p.groups[name] == nil {
		g, err := openGroup(filepath.Join(p.dataDir, "cloud", name), scriptHost{p.script, p.dataDir, name}, p.log.With("group", name))
		if err != nil {
			return nil, nil, fmt.Errorf("node_class %q: %w", name, err)
		}
		p.groups[name] = g
		go g.run(reconcileInterval)
	}
	return p.groups[name], p.nomad, nil
}

func (p *targetPlugin) Status(config map[string]string) (*sdk.TargetStatus, error) {
	g, utils, err := p.lookup(config)
	if err != nil {
		return nil, err
	}
	ready, err := utils.IsPoolReady(config)
	if err != nil {
		return nil, err
	}
	return &sdk.TargetStatus{Ready: ready, Count: int64(g.size())}, nil
}

func (p *targetPlugin) Scale(action sdk.ScalingAction, config map[string]string) error {
	if action.Count == sdk.StrategyActionMetaValueDryRunCount {
		return nil
	}
	g, utils, err := p.lookup(config)
	if err != nil {
		return err
	}
	if surplus := g.size() - int(action.Count); surplus > 0 {
		return scaleIn(g, utils, config, surplus)
	}
	return g.grow(int(action.Count))
}

func scaleIn(g *group, utils *scaleutils.ClusterScaleUtils, config map[string]string, count int) error {
	ctx, cancel := context.WithTimeout(context.Background(), scaleInTimeout)
	defer cancel()
	drained, err := utils.RunPreScaleInTasksWithRemoteCheck(ctx, config, g.inServiceIDs(), count)
	if err != nil {
		return fmt.Errorf("select and drain nodes: %w", err)
	}
	var ids []string
	for _, node := range drained {
		ids = append(ids, node.RemoteResourceID)
	}
	if err := g.remove(time.Now(), ids); err != nil {
		return err
	}
	return utils.RunPostScaleInTasks(ctx, config, drained)
}
