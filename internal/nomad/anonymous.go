package nomad

import (
	"context"
	"slices"

	"github.com/hashicorp/nomad/api"
)

// probeName is the name of the job that is planned to test a permission. It is also the name of the job's driver,
// which no node has.
const probeName = "gangd-doctor"

// openAnonymous returns a client for the same Nomad, without a token or client certificate.
func openAnonymous(conf *api.Config) (*api.Client, error) {
	tls := *conf.TLSConfig
	tls.ClientCert = ""
	tls.ClientKey = ""
	anonymous := &api.Config{Address: conf.Address, Region: conf.Region, TLSConfig: &tls}
	var err error
	anonymous.HttpClient, err = newHTTPClient(anonymous)
	if err != nil {
		return nil, err
	}
	return api.NewClient(anonymous)
}

// AnonymousNamespace returns a namespace in which a client without a token or certificate can run
// a job, and prefers gangd's own. It returns "" if there is none, or if the requests fail, which is how
// mutual TLS refuses such a client. It only plans a job, which needs the same permission and changes nothing.
func (c *Client) AnonymousNamespace(ctx context.Context) string {
	opts, cancel := queryOptions(ctx, requestTimeout)
	defer cancel()
	namespaces, _, _ := c.anonymous.Namespaces().List(opts) // lists the namespaces in which the anonymous client has any permission
	if ownIndex := slices.IndexFunc(namespaces, func(n *api.Namespace) bool { return n.Name == c.namespace }); ownIndex > 0 {
		namespaces[0], namespaces[ownIndex] = namespaces[ownIndex], namespaces[0]
	}
	for _, namespace := range namespaces {
		plan := new(api.WriteOptions).WithContext(opts.Context())
		plan.Namespace = namespace.Name
		if _, _, err := c.anonymous.Jobs().Plan(probeJob(namespace), false, plan); err == nil {
			return namespace.Name
		}
	}
	return ""
}

// probeJob returns a job that is valid in the namespace. Nomad validates a job before it checks the permission.
func probeJob(namespace *api.Namespace) *api.Job {
	driver := probeName
	if allowed := namespace.Capabilities; allowed != nil && len(allowed.EnabledTaskDrivers) > 0 {
		driver = allowed.EnabledTaskDrivers[0]
	}
	job := &api.Job{ID: new(probeName), Type: new(api.JobTypeBatch), Namespace: &namespace.Name, Datacenters: []string{"*"}}
	return job.AddTaskGroup(api.NewTaskGroup(probeName, 0).AddTask(api.NewTask(probeName, driver)))
}
