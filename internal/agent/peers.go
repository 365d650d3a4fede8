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
	// maxReadinessBytes bounds the readiness response of another agent.
	maxReadinessBytes = 64 << 10
	// agentsLimit is how long another agent has to answer that all is well.
	agentsLimit = 3 * time.Second
	agentsPoll  = 250 * time.Millisecond
)

// lookAtAgents asks every agent for its health, because the catalog can be wrong: a Consul agent
// that is cut off from the servers leaves its checks passing, and one that has left takes its services along.
func (c *checkup) lookAtAgents(ctx context.Context) {
	out := &c.facts.Consul
	registered, _ := c.consul.Agents(ctx) // Consul has answered before
	configs, addresses, _ := loadStatuses(ctx, c.consul)
	// A renamed agent leaves a status with the same address.
	for _, a := range registered {
		maps.DeleteFunc(addresses, func(_, address string) bool { return address == a.HTTPAddr })
	}
	for name, a := range registered {
		addresses[name] = a.HTTPAddr
	}
	out.Agents = make([]doctor.Agent, len(addresses))
	var asked sync.WaitGroup
	for i, name := range slices.Sorted(maps.Keys(addresses)) {
		entry, listed := registered[name]
		_, hasStatus := configs[name]
		a := &out.Agents[i]
		*a = doctor.Agent{Name: name, Silent: listed && !entry.Alive, Expected: entry.Alive && hasStatus && (c.loop == nil || name != c.cfg.Name)}
		asked.Go(func() { a.Health = awaitHealth(ctx, c.cfg.TLS, addresses[name], entry.Alive) })
	}
	asked.Wait()
	maps.DeleteFunc(configs, func(name string, _ doctor.ConfigStatus) bool { return !registered[name].Alive })
	out.Configs = configs
	out.Idle = slices.ContainsFunc(out.Agents, func(a doctor.Agent) bool { return a.Name == out.Leader && a.Err == nil && !a.Leading })
}

// awaitHealth repeats the question for up to agentsLimit, so that a start or a failover is not taken for a fault.
func awaitHealth(ctx context.Context, over config.TLS, address string, alive bool) doctor.Health {
	ctx, cancel := context.WithTimeout(ctx, agentsLimit)
	defer cancel()
	health := askAgent(ctx, over, address)
	if health.Err != nil && !alive {
		return health // Consul does not expect an answer either
	}
	for (health.Err != nil || health.Unready != "" || health.Failing != doctor.Failing{}) && retry.Sleep(ctx, agentsPoll) == nil {
		if again := askAgent(ctx, over, address); ctx.Err() == nil {
			health = again
		}
	}
	return health
}

// askAgent reads an agent's /readyz, which needs no token. HTTP tells its time to the second.
func askAgent(ctx context.Context, over config.TLS, address string) doctor.Health {
	if address == "" {
		return doctor.Health{Err: errors.New("its address is unknown")}
	}
	scheme := "http://"
	transport := &http.Transport{DisableKeepAlives: true}
	if over.CertFile != "" {
		host, _, err := net.SplitHostPort(address)
		if err == nil {
			transport.TLSClientConfig, err = agentFiles(over).Client(host)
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
	answer, err := transport.RoundTrip(r)
	if err != nil {
		return doctor.Health{Err: err}
	}
	defer answer.Body.Close()
	var body struct {
		client.Readiness
		client.ErrorBody
	}
	if err := json.NewDecoder(io.LimitReader(answer.Body, maxReadinessBytes)).Decode(&body); err != nil {
		return doctor.Health{Err: err}
	}
	at, err := http.ParseTime(answer.Header.Get("Date"))
	if err != nil {
		return doctor.Health{Err: err}
	}
	return doctor.Health{ClockAhead: time.Until(at), Leading: body.Leading, Unready: body.Error.Message, Failing: doctor.Failing(body.Failing)}
}

func (a *agent) failing() client.FailingTasks {
	return client.FailingTasks{Election: a.store.ElectionFails(), Mirror: a.store.MirrorFails(), Nomad: a.nomad.WatchFails()}
}
