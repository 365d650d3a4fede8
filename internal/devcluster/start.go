package devcluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"time"

	nomadapi "github.com/hashicorp/nomad/api"
	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/jobspecs"
)

// parallelStarts limits how many agents start concurrently, as in Terraform.
const parallelStarts = 10

const requestTimeout = time.Minute

// start starts all agents, and returns when gangd can place gangs on every node.
func (c *Cluster) start(ctx context.Context, dir *workdir, socket *ownerSocket, progress io.Writer) (Info, error) {
	info := Info{Logs: filepath.Join(dir.path, "logs"), ExampleGang: filepath.Join(dir.path, "sea.gang.hcl")}
	configs, err := renderConfigs(dir.path, c.options)
	err = errors.Join(err, c.programs.link(dir.path), os.WriteFile(info.ExampleGang, []byte(jobspecs.ExampleGang), 0o644))
	if err == nil && c.options.Classifier {
		err = c.prepareClassifier(ctx, dir, progress)
	}
	if err != nil {
		return info, err
	}
	if err := dir.createSecrets(ctx); err != nil {
		return info, err
	}
	if err := c.startServers(ctx, dir, configs); err != nil {
		return info, err
	}
	info.Credentials, err = dir.ownerCredentials(ctx)
	if err != nil {
		return info, err
	}
	if err := c.startNodes(ctx, dir, configs, info.Credentials.NomadToken); err != nil {
		return info, err
	}
	socket.serve(info.Credentials)
	if c.options.Classifier {
		if err := dir.runClassifierScript(ctx, progress, "run", c.options.Ports.NomadURL()); err != nil {
			return info, err
		}
	}
	pid, err := runScript(dir.script(ctx, "agent.sh", "pid", gangdName))
	if err == nil {
		info.AgentPID, err = strconv.Atoi(pid)
	}
	return info, err
}

// startNodes starts the nodes and gangd, and returns when gangd knows every node.
func (c *Cluster) startNodes(ctx context.Context, dir *workdir, configs map[string]string, token string) error {
	nomad, err := nomadapi.NewClient(&nomadapi.Config{
		Address:    c.options.Ports.NomadURL(),
		SecretID:   token,
		HttpClient: &http.Client{Timeout: requestTimeout},
	})
	if err != nil {
		return err
	}
	if err := dir.replaceNodes(ctx, nomad); err != nil {
		return fmt.Errorf("replace the nodes of the cluster's previous run: %w", err)
	}
	if err := c.startNodesAndGangd(ctx, dir, configs, nomad); err != nil {
		return err
	}
	return c.awaitNodes(ctx, dir)
}

func (c *Cluster) startServers(ctx context.Context, dir *workdir, configs map[string]string) error {
	ports := c.options.Ports
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error {
		return dir.startAgent(ctx, agent{name: consulName, kind: "consul", address: ports.address(consulHTTP), config: configs[consulName]})
	})
	group.Go(func() error {
		server := agent{name: serverName, kind: "nomad", address: ports.address(nomadHTTP), config: configs[serverName]}
		if err := dir.startAgent(ctx, server); err != nil {
			return err
		}
		// A Nomad client that is refused waits 15 seconds or more before it tries again.
		if err := dir.await(ctx, "elected", server.address); err != nil {
			return err
		}
		return dir.runAccessScript(ctx, "bootstrap", dir.binDir(), server.address)
	})
	return group.Wait()
}

func (c *Cluster) startNodesAndGangd(ctx context.Context, dir *workdir, configs map[string]string, nomad *nomadapi.Client) error {
	ports := c.options.Ports
	gangd := agent{name: gangdName, kind: "gangd", address: ports.address(gangdHTTP), config: configs[gangdName], arguments: []string{"-dev-config"}}
	for _, path := range c.options.Configs {
		path, err := filepath.Abs(path)
		if err != nil {
			return err
		}
		gangd.arguments = append(gangd.arguments, "-config", path)
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelStarts)
	group.Go(func() error {
		if err := c.registerTemplates(ctx, dir, nomad); err != nil {
			return fmt.Errorf("register the templates: %w", err)
		}
		if err := dir.startAgent(ctx, gangd); err != nil {
			return err
		}
		return dir.runAccessScript(ctx, "admit", dir.binDir(), gangd.address, strconv.Itoa(c.options.Nodes))
	})
	for i := range c.options.Nodes {
		client := agent{name: clientName(i), kind: "nomad", address: ports.address(firstClientHTTP + i), config: configs[clientName(i)]}
		group.Go(func() error { return dir.startAgent(ctx, client) })
	}
	return group.Wait()
}

// awaitNodes waits until Nomad knows every node's GPUs, and gangd knows every node.
func (c *Cluster) awaitNodes(ctx context.Context, dir *workdir) error {
	ports := c.options.Ports
	nodes := strconv.Itoa(c.options.Nodes)
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return c.awaitNomadNodes(ctx, dir) })
	group.Go(func() error { return dir.await(ctx, "serving", dir.binDir(), ports.address(gangdHTTP), nodes) })
	return group.Wait()
}

func (c *Cluster) awaitNomadNodes(ctx context.Context, dir *workdir) error {
	gpus := GPUsPerNode
	if c.options.RealGPUs {
		gpus = 1 // Nomad learns of all GPUs together, and the others may be unhealthy
	}
	return dir.await(ctx, "nodes", dir.binDir(), c.options.Ports.address(nomadHTTP), strconv.Itoa(c.options.Nodes), strconv.Itoa(gpus))
}
