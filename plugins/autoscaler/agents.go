package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/auth/tlsconfig"
	"github.com/gangd/gangd/internal/auth/tokens"
	"github.com/gangd/gangd/internal/timespan"
)

const defaultTimeout = "5s"

var configKeys = []string{"address", "ca_cert", "guard_socket", "timeout", "tls_server_name", "token", "token_file"}

// agents queries the agents of one gangd cluster. It is safe for concurrent use.
type agents struct {
	addresses        []string
	token, tokenFile string
	http             *http.Client
	// preferred is the index in addresses of the agent that responded last.
	preferred atomic.Int64
}

func newAgents(config map[string]string) (*agents, error) {
	if err := checkKeys(config); err != nil {
		return nil, err
	}
	httpClient, err := newHTTPClient(config)
	if err != nil {
		return nil, err
	}
	a := &agents{
		addresses: strings.Fields(strings.ReplaceAll(config["address"], ",", " ")),
		token:     strings.TrimSpace(config["token"]),
		tokenFile: config["token_file"],
		http:      httpClient,
	}
	if len(a.addresses) == 0 {
		return nil, errors.New("address is required: the URLs of gangd's agents, separated by commas")
	}
	for _, address := range a.addresses {
		if config["ca_cert"]+config["tls_server_name"] != "" && !strings.HasPrefix(address, "https://") {
			return nil, fmt.Errorf("address %q must start with https:// if ca_cert or tls_server_name is set", address)
		}
		if _, err := a.client(address); err != nil {
			return nil, err
		}
	}
	return a, nil
}

func checkKeys(config map[string]string) error {
	for _, key := range slices.Sorted(maps.Keys(config)) {
		// The Autoscaler adds its Nomad settings to every plugin's configuration.
		if !slices.Contains(configKeys, key) && !strings.HasPrefix(key, "nomad_") {
			return fmt.Errorf("unknown setting %q: expected one of %s", key, strings.Join(configKeys, ", "))
		}
	}
	if config["token"] != "" && config["token_file"] != "" {
		return errors.New("set either token or token_file, not both")
	}
	return nil
}

func newHTTPClient(config map[string]string) (*http.Client, error) {
	timeout, err := timespan.Parse(cmp.Or(config["timeout"], defaultTimeout))
	if err != nil || timeout <= 0 {
		return nil, fmt.Errorf("timeout %q must be a positive duration, such as %s", config["timeout"], defaultTimeout)
	}
	tlsConfig, err := tlsconfig.Files{CA: config["ca_cert"]}.Client(config["tls_server_name"])
	if err != nil {
		return nil, fmt.Errorf("ca_cert: %w", err)
	}
	transport := &http.Transport{TLSClientConfig: tlsConfig, Proxy: http.ProxyFromEnvironment, IdleConnTimeout: time.Minute}
	return &http.Client{Transport: transport, Timeout: timeout}, nil
}

// client returns an API client for one agent. It reads the token file on each call, so that rotating the token needs
// no reload. The client does not retry, because the Autoscaler does so at its next evaluation.
func (a *agents) client(address string) (*client.Client, error) {
	token := a.token
	if a.tokenFile != "" {
		var err error
		token, err = tokens.ReadSecret(a.tokenFile)
		if err != nil {
			return nil, fmt.Errorf("token_file: %w", err)
		}
	}
	return client.New(client.Config{Address: address, Token: token, HTTPClient: a.http, RetryTimeout: -1, UserAgent: pluginName + "/" + version})
}

// pools returns the status of the capacity pools from the first agent that responds. It tries each agent once.
func (a *agents) pools() ([]client.PoolStatus, error) {
	var failures []error
	first := int(a.preferred.Load())
	for offset := range a.addresses {
		i := (first + offset) % len(a.addresses)
		c, err := a.client(a.addresses[i])
		if err != nil {
			return nil, err
		}
		response, err := c.Pools(context.Background())
		if err == nil {
			a.preferred.Store(int64(i))
			return response.Pools, nil
		}
		failures = append(failures, err)
	}
	return nil, errors.Join(failures...)
}
