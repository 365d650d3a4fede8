package devcluster

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/gangd/gangd/internal/retry"
)

const (
	stageTimeout   = 3 * time.Minute
	requestTimeout = 10 * time.Second
	pollInterval   = 100 * time.Millisecond
)

// stage is one step of a cluster's start: it starts agents, and then retries until a goal is met.
type stage struct {
	// agents has a command line by agent name.
	agents map[string][]string
	goal   string
	try    func(context.Context) error
}

func (s stage) run(ctx context.Context, agents *supervisor) error {
	for name, argv := range s.agents {
		if err := agents.start(name, argv); err != nil {
			return err
		}
	}
	deadline := time.Now().Add(stageTimeout)
	for {
		request, cancel := context.WithTimeout(ctx, requestTimeout)
		err := s.try(request)
		cancel()
		switch {
		case err == nil:
			return nil
		case time.Now().After(deadline):
			return fmt.Errorf("waited %s for %s: %w", stageTimeout, s.goal, err)
		case retry.Sleep(ctx, pollInterval) != nil:
			return context.Cause(ctx)
		}
	}
}

func (c *Cluster) stages() ([]stage, error) {
	api, err := newAPIs(c.options)
	if err != nil {
		return nil, err
	}
	nomad := []string{c.programs["nomad"], "agent", "-config", configName}
	servers := map[string][]string{serverName: nomad, consulName: {c.programs["consul"], "agent", "-config-file", configName}}
	clients := make(map[string][]string)
	for i := range c.options.Nodes {
		clients[clientName(i)] = nomad
	}
	gangd := []string{c.programs["gangd"], "agent", "-dev-config", "-config", configName}
	for _, path := range c.options.Configs {
		if path, err = filepath.Abs(path); err != nil {
			return nil, err
		}
		gangd = append(gangd, "-config", path)
	}
	return []stage{
		{agents: servers, goal: "Consul", try: api.consulElected},
		// A Nomad client that is refused waits 15 seconds or more before it tries again.
		{goal: "the Nomad server", try: api.nomadAcceptsClients},
		{agents: clients, goal: "Nomad to accept the templates", try: api.registerTemplates},
		{agents: map[string][]string{gangdName: gangd}, goal: "the Nomad clients", try: api.nomadHasGPUs},
		{goal: "the gangd agent", try: api.gangdHasNodes},
	}, nil
}
