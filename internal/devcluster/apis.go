package devcluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	nomadapi "github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/jobspecs"
)

var errNoLeader = errors.New("no leader has been elected")

// apis has a client for each of a cluster's servers. None uses the caller's environment.
type apis struct {
	options Options
	nomad   *nomadapi.Client
	gangd   *client.Client
}

func newAPIs(o Options) (apis, error) {
	nomad, err := nomadapi.NewClient(&nomadapi.Config{Address: o.Ports.NomadURL(), HttpClient: &http.Client{Timeout: requestTimeout}})
	if err != nil {
		return apis{}, err
	}
	gangd, err := client.New(client.Config{Address: o.Ports.GangdURL(), RetryTimeout: -1})
	return apis{options: o, nomad: nomad, gangd: gangd}, err
}

// consulElected does not use Consul's client, which always reads CONSUL_HTTP_TOKEN and its like.
func (a apis) consulElected(ctx context.Context) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, a.options.Ports.ConsulURL()+"/v1/status/leader", nil)
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	var leader string
	if err := json.NewDecoder(response.Body).Decode(&leader); err != nil || leader == "" {
		return cmp.Or(err, errNoLeader)
	}
	return nil
}

// nomadAcceptsClients waits for the first root key, which the leader creates after its election.
func (a apis) nomadAcceptsClients(ctx context.Context) error {
	if leader, err := a.nomad.Status().Leader(); err != nil || leader == "" {
		return cmp.Or(err, errNoLeader)
	}
	keys, _, err := a.nomad.Keyring().List(new(nomadapi.QueryOptions).WithContext(ctx))
	if err == nil && len(keys) == 0 {
		return errors.New("the keyring is empty")
	}
	return err
}

func (a apis) registerTemplates(ctx context.Context) error {
	if _, err := a.nomad.Namespaces().Register(&nomadapi.Namespace{Name: jobsNamespace}, new(nomadapi.WriteOptions).WithContext(ctx)); err != nil {
		return err
	}
	for _, template := range []nomadapi.JobsParseRequest{
		{JobHCL: jobspecs.ReferenceTemplate},
		{JobHCL: jobspecs.CustomTemplate},
		{JobHCL: jobspecs.JobspecTemplate},
		{JobHCL: jobspecs.CheckTemplate(), Variables: `user = ""`}, // the user whose PATH has the interpreter
	} {
		job, err := a.nomad.Jobs().ParseHCLOpts(&template)
		if err != nil {
			return err
		}
		if template.JobHCL == jobspecs.ReferenceTemplate && a.options.ParkMiB > 0 {
			enableParking(job, a.options.ParkMiB)
		}
		if _, _, err = a.nomad.Jobs().Register(job, new(nomadapi.WriteOptions).WithContext(ctx)); err != nil {
			return err
		}
	}
	return nil
}

func (a apis) nomadHasGPUs(ctx context.Context) error {
	query := &nomadapi.QueryOptions{Params: map[string]string{"resources": "true"}}
	nodes, _, err := a.nomad.Nodes().List(query.WithContext(ctx))
	if err != nil {
		return err
	}
	for _, n := range nodes {
		if driver := n.Drivers["gang"]; driver == nil || !driver.Healthy {
			return fmt.Errorf("%s has no healthy gang driver", n.Name)
		}
		if n.NodeResources == nil || len(n.NodeResources.Devices) < GPUsPerNode {
			return fmt.Errorf("%s has not reported its GPUs", n.Name)
		}
	}
	return a.allRegistered(len(nodes))
}

func (a apis) gangdHasNodes(ctx context.Context) error {
	cluster, err := a.gangd.Cluster(ctx)
	if err != nil {
		return err
	}
	for _, n := range cluster.Nodes {
		if n.State != "ready" {
			return fmt.Errorf("%s is %s: %s", n.Name, n.State, n.Why)
		}
	}
	return a.allRegistered(len(cluster.Nodes))
}

func (a apis) allRegistered(nodes int) error {
	if nodes < a.options.Nodes {
		return fmt.Errorf("%d of %d nodes have registered", nodes, a.options.Nodes)
	}
	return nil
}
