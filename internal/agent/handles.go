package agent

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/coordinator/leader"
	handles "github.com/gangd/gangd/internal/handle/service"
	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// newHandleService returns the service that runs gangs on behalf of ordinary Nomad jobs. The loop and the API need
// not exist yet, because the service uses them only while the agent runs.
func (a *agent) newHandleService(log hclog.Logger) *handles.Service {
	return handles.New(handles.Config{
		Nomad: a.nomad.Handles(), Tenants: a.namespaceTenants, IdleNodes: a.idleNodes, Load: registryPort{a}.load, Log: log,
		API: func(token auth.Token, key string) handles.Gangs { return a.http.LocalClient(token, key) },
	})
}

// namespaceTenants maps Nomad namespaces to tenants. It omits gangd's own namespace, which a reload cannot change.
func (a *agent) namespaceTenants() map[string]string {
	tenants := a.reloader.config().NomadNamespaces
	if tenants[a.cfg.Nomad.Namespace] != "" {
		tenants = maps.Clone(tenants)
		delete(tenants, a.cfg.Nomad.Namespace)
	}
	return tenants
}

// idleNodes reports, by node ID, whether a node has GPUs and no gang uses them. It returns nil if no pool is autoscaled.
func (a *agent) idleNodes(ctx context.Context) (map[string]bool, error) {
	if len(a.reloader.config().Capacity.Pools) == 0 {
		return nil, nil
	}
	nodes, err := a.loop.Nodes(ctx)
	idle := make(map[string]bool)
	for _, n := range nodes {
		idle[n.ID] = len(n.GPUs) > 0 && !slices.ContainsFunc(n.GPUs, func(g client.GPUStatus) bool { return g.Gang != "" })
	}
	return idle, err
}

// addHandleService makes the loop run the handle service during each term.
func addHandleService(loop *leader.LoopConfig, service *handles.Service) {
	runOtherServices := loop.WhileLeading
	loop.WhileLeading = func(ctx context.Context, term leader.Term) {
		var running sync.WaitGroup
		defer running.Wait()
		running.Go(func() { service.Lead(ctx, term) })
		runOtherServices(ctx, term)
	}
}

// answerHandles returns the function with which the link passes a node's queries to the handle service.
func answerHandles(service *handles.Service) link.HandleFunc {
	return func(ctx context.Context, node string, q *linkpb.HandleQuery) *linkpb.HandleStatus {
		r := service.Answer(ctx, handles.Query{
			Node: node, Allocation: q.Allocation, Gang: q.Gang, Cursor: q.Cursor, Stopping: q.Stopping, LogsStalled: q.LogsStalled,
		})
		return &linkpb.HandleStatus{
			Gang: r.Gang, Cursor: r.Cursor, Stdout: r.Stdout, Stderr: r.Stderr, More: r.More, Topic: r.Topic, Message: r.Message,
			Done: r.Done, Succeeded: r.Succeeded, RetryMillis: uint32(r.RetryAfter.Milliseconds()),
		}
	}
}
