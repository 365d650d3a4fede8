package main

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/node/gpu"
	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/nomad/plugin/schema"
	"github.com/gangd/gangd/plugins/settings"
)

// The values of the grouping setting, which selects how GPUs are grouped for Nomad.
const (
	// groupingGPU puts each GPU in a separate group, "gangd/gpu/UUID", so that a job can request a specific GPU. A
	// request for "gpu" matches any of them.
	groupingGPU = "gpu"
	// groupingModel puts all GPUs of one model in a group, "nvidia/gpu/MODEL", as ordinary GPU jobs expect.
	groupingModel = "model"
	// groupingShared is groupingModel on a node that also runs gangs.
	groupingShared = "shared"
)

// defaultConsulAddress is the address of the node's local Consul agent.
const defaultConsulAddress = "127.0.0.1:8500"

// config is the plugin's block in the Nomad agent configuration.
type config struct {
	// NVML and the Mock fields correspond to the fields of gpu.Config.
	NVML           string `codec:"nvml"`
	MockNode       string `codec:"mock_node"`
	MockGPUs       int    `codec:"mock_gpus"`
	MockIslandGPUs int    `codec:"mock_island_gpus"`
	FaultFile      string `codec:"fault_file"`
	Grouping       string `codec:"grouping"`
	// GangdAddresses are the host:port addresses of gangd's link. ConsulAddress is a Consul agent in which to look
	// them up. If neither is set, the node's local Consul agent is used. ConsulToken is the token for that agent, and
	// defaults to CONSUL_HTTP_TOKEN.
	GangdAddresses []string `codec:"gangd_addrs"`
	ConsulAddress  string   `codec:"consul_addr"`
	ConsulToken    string   `codec:"consul_token"`
	// These fields correspond to the fields of link.Credentials.
	TokenFile  string `codec:"gangd_token_file"`
	CAFile     string `codec:"gangd_ca_file"`
	ServerName string `codec:"gangd_server_name"`
	CertFile   string `codec:"gangd_cert_file"`
	KeyFile    string `codec:"gangd_key_file"`
}

func configSchema() *schema.Spec { return settings.Schema(settings.Device) }

// decodeConfig decodes and validates the plugin block. Its errors name the invalid field.
func decodeConfig(encoded plugin.Config) (config, error) {
	c := config{NVML: gpu.NVMLReal, Grouping: settings.Grouping}
	if err := encoded.Decode(&c); err != nil {
		return config{}, fmt.Errorf("plugin gangd-device: %w", err)
	}
	if err := c.validate(); err != nil {
		return config{}, fmt.Errorf("plugin gangd-device: %w", err)
	}
	if len(c.GangdAddresses) == 0 && c.ConsulAddress == "" {
		c.ConsulAddress = defaultConsulAddress
	}
	return c, nil
}

func (c config) validate() error {
	if err := c.gpuConfig(nil).Validate(); err != nil {
		return err
	}
	if c.Grouping != groupingGPU && c.Grouping != groupingModel && c.Grouping != groupingShared {
		return fmt.Errorf("grouping = %q: expected %q (one group per GPU UUID), %q (one group per GPU model) or %q (the same, also for gangs)", c.Grouping, groupingGPU, groupingModel, groupingShared)
	}
	for i, address := range c.GangdAddresses {
		if err := checkHostPort(address); err != nil {
			return fmt.Errorf("gangd_addrs[%d] = %q: expected host:port of gangd's link, such as \"10.0.0.1:4751\": %w", i, address, err)
		}
	}
	if err := checkConsul(c.ConsulAddress); err != nil {
		return fmt.Errorf("consul_addr = %q: expected host:port or the URL of a Consul agent, such as %q: %w", c.ConsulAddress, defaultConsulAddress, err)
	}
	return c.credentials().Validate()
}

func (c config) credentials() link.Credentials {
	return link.Credentials{TokenFile: c.TokenFile, CAFile: c.CAFile, ServerName: c.ServerName, CertFile: c.CertFile, KeyFile: c.KeyFile}
}

func checkHostPort(address string) error {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return err
	}
	if host == "" || port == "" {
		return errors.New("host or port is missing")
	}
	return nil
}

func checkConsul(address string) error {
	if address == "" {
		return nil
	}
	if !strings.Contains(address, "://") {
		return checkHostPort(address)
	}
	_, err := url.Parse(address)
	return err
}

// gpuConfig returns the settings that select the NVML implementation.
func (c config) gpuConfig(log hclog.Logger) gpu.Config {
	return gpu.Config{
		NVML: c.NVML,
		Mock: gpu.Mock{Node: c.MockNode, GPUs: c.MockGPUs, IslandGPUs: c.MockIslandGPUs, FaultFile: c.FaultFile},
		Log:  log,
	}
}
