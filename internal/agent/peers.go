package agent

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/agent/doctor"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/retry"
)

const (
	// maxReadinessBytes limits the size of another agent's readiness response.
	maxReadinessBytes = 64 << 10
	// agentsTimeout is how long another agent has to report that it is healthy.
	agentsTimeout = 3 * time.Second
	agentsPoll    = 250 * time.Millisecond
)

// checkAgents queries every agent's health directly, because the catalog can be wrong. A Consul agent that is cut off
// from the servers leaves its checks passing, and one that has left the cluster removes its services.
func (c *checkup) checkAgents(ctx context.Context) {
	facts := &c.facts.Consul
	registered, _ := c.consul.Agents(ctx) // errors are ignored, because Consul has just responded
	configs, addresses, _ := loadStatuses(ctx, c.consul)
	// A renamed agent leaves an old status with the same address.
	for _, a := range registered {
		maps.DeleteFunc(addresses, func(_, address string) bool { return address == a.HTTPAddr })
	}
	for name, a := range registered {
		addresses[name] = a.HTTPAddr
	}
	facts.Agents = make([]doctor.Agent, len(addresses))
	var queries sync.WaitGroup
	for i, name := range slices.Sorted(maps.Keys(addresses)) {
		entry, listed := registered[name]
		_, hasStatus := configs[name]
		a := &facts.Agents[i]
		*a = doctor.Agent{Name: name, CheckFailing: listed && !entry.Alive, ShouldRespond: entry.Alive && hasStatus && (c.loop == nil || name != c.cfg.Name)}
		queries.Go(func() { a.Health = awaitHealth(ctx, c.cfg.TLS, addresses[name], entry.Alive) })
	}
	queries.Wait()
	maps.DeleteFunc(configs, func(name string, _ doctor.ConfigStatus) bool { return !registered[name].Alive })
	facts.Configs = configs
	facts.LeaderIdle = slices.ContainsFunc(facts.Agents, func(a doctor.Agent) bool { return a.Name == facts.Leader && a.Err == nil && !a.Leading })
}

// awaitHealth polls an agent's health for up to agentsTimeout, so that a startup or a failover is not mistaken for a fault.
func awaitHealth(ctx context.Context, tlsConfig config.TLS, address string, alive bool) doctor.Health {
	ctx, cancel := context.WithTimeout(ctx, agentsTimeout)
	defer cancel()
	health := fetchHealth(ctx, tlsConfig, address)
	if health.Err != nil && !alive {
		return health // Consul considers the agent dead too
	}
	for (health.Err != nil || health.UnreadyReason != "" || health.Failing != doctor.Failing{}) && retry.Sleep(ctx, agentsPoll) == nil {
		if again := fetchHealth(ctx, tlsConfig, address); ctx.Err() == nil {
			health = again
		}
	}
	return health
}

// fetchHealth reads an agent's /readyz, which needs no token. The clock offset comes from the Date header, which has
// a resolution of one second.
func fetchHealth(ctx context.Context, tlsConfig config.TLS, address string) doctor.Health {
	if address == "" {
		return doctor.Health{Err: errors.New("its address is unknown")}
	}
	scheme := "http://"
	transport := &http.Transport{DisableKeepAlives: true}
	if tlsConfig.CertFile != "" {
		host, _, err := net.SplitHostPort(address)
		if err == nil {
			transport.TLSClientConfig, err = agentFiles(tlsConfig).Client(host)
		}
		if err != nil {
			return doctor.Health{Err: err}
		}
		scheme = "https://"
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+address+"/readyz", nil)
	if err != nil {
		return doctor.Health{Err: err}
	}
	resp, err := transport.RoundTrip(r)
	if err != nil {
		return doctor.Health{Err: err}
	}
	defer resp.Body.Close()
	var body struct {
		client.Readiness
		client.ErrorBody
	}
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxReadinessBytes)).Decode(&body); err != nil {
		return doctor.Health{Err: err}
	}
	at, err := http.ParseTime(resp.Header.Get("Date"))
	if err != nil {
		return doctor.Health{Err: err}
	}
	return doctor.Health{ClockAhead: time.Until(at), Leading: body.Leading, UnreadyReason: body.Error.Message, Failing: doctor.Failing(body.Failing)}
}

func (a *agent) failingTasks() client.FailingTasks {
	return client.FailingTasks{Election: a.store.ElectionFailing(), Mirror: a.store.MirrorFailing(), Nomad: a.nomad.WatchFailing()}
}
