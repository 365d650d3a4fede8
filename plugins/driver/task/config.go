package task

import (
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/node/gpu"
	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/node/portrange"
	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/plugins/driver/cgroup"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/spot"
	"github.com/gangd/gangd/plugins/settings"
)

// These are the limits of the beat_millis setting. gangd suspects a node after 0.9 s without a heartbeat.
const (
	minBeatMillis = 50
	maxBeatMillis = int(link.HeartbeatInterval / time.Millisecond)
)

// defaultConsulAddress is the address of the node's local Consul agent.
const defaultConsulAddress = "127.0.0.1:8500"

// nodeConfig is the plugin block of a Nomad agent.
type nodeConfig struct {
	StateDir      string   `codec:"state_dir"`
	GangdAddrs    []string `codec:"gangd_addrs"`
	ConsulAddr    string   `codec:"consul_addr"`
	ConsulToken   string   `codec:"consul_token"`
	TokenFile     string   `codec:"gangd_token_file"`
	CAFile        string   `codec:"gangd_ca_file"`
	ServerName    string   `codec:"gangd_server_name"`
	CertFile      string   `codec:"gangd_cert_file"`
	KeyFile       string   `codec:"gangd_key_file"`
	AdvertiseAddr string   `codec:"advertise_addr"`
	PortRange     string   `codec:"port_range"`
	BeatMillis    int      `codec:"beat_millis"`
	NVML          string   `codec:"nvml"`
	MockNode      string   `codec:"mock_node"`
	MockGPUs      int      `codec:"mock_gpus"`
	FaultFile     string   `codec:"fault_file"`
	Devices       []string `codec:"devices"`
	IMEXChannels  []string `codec:"imex_channels"`
	Rails         []string `codec:"rails"`
	Spot          string   `codec:"spot"`
	VideoDecoders int      `codec:"video_decoders"`

	MaxProcessesPerGPU int `codec:"max_processes_per_gpu"`

	AllowWeakIsolation bool `codec:"allow_weak_isolation"`

	WeightsDir    string `codec:"weights_dir"`
	WeightsMaxMiB int    `codec:"weights_max_mib"`
	WeightsPort   int    `codec:"weights_port"`

	AllocDir       string `codec:"alloc_dir"`
	DiskMinFreeMiB *int64 `codec:"disk_min_free_mib"`

	TenantCacheMaxMiB *int64 `codec:"tenant_cache_max_mib"`

	PartialOutputTimeout string `codec:"partial_output_timeout"`

	// These removed settings are decoded only to report them. See removedSchema.
	RemovedLaneNamespace string `codec:"lane_namespace"`
	RemovedMaxMiB        string `codec:"partial_output_max_mib"`
}

// nodeDefaults is the configuration of an empty block.
var nodeDefaults = nodeConfig{StateDir: settings.StateDir, WeightsDir: settings.WeightsDir, BeatMillis: int(link.HeartbeatInterval.Milliseconds()), NVML: gpu.NVMLReal,
	PartialOutputTimeout: settings.PartialOutputTimeout, MaxProcessesPerGPU: settings.MaxProcessesPerGPU,
	VideoDecoders: defaultDecoders()}

var nodeSchema = settings.Schema(slices.Concat(settings.Driver, removedSchema()))

// decodeNodeConfig decodes and validates the plugin block. Its errors name the invalid field.
func decodeNodeConfig(raw plugin.Config) (nodeConfig, error) {
	c := nodeDefaults
	if err := raw.Decode(&c); err != nil {
		return c, err
	}
	errs := []error{lane.CheckStateDir(c.StateDir), c.gpuConfig().Validate(), checkDevices(c.Devices), checkRails(c.Rails), checkSpot(c.Spot), c.credentials().Validate()}
	_, timeoutErr := c.uploadOutageTimeout()
	_, channelsErr := parseIMEXChannels(c.IMEXChannels)
	errs = append(errs, c.checkWeights(), c.checkPorts(), c.checkDisk(), c.checkTenantCache(), timeoutErr, channelsErr)
	for _, address := range c.GangdAddrs {
		if _, _, err := net.SplitHostPort(address); err != nil {
			errs = append(errs, fmt.Errorf("gangd_addrs: %q is not host:port: %w", address, err))
		}
	}
	if c.BeatMillis < minBeatMillis || c.BeatMillis > maxBeatMillis {
		errs = append(errs, fmt.Errorf("beat_millis: %d is not between %d and %d", c.BeatMillis, minBeatMillis, maxBeatMillis))
	}
	if c.VideoDecoders < 0 || c.VideoDecoders > link.MaxDecoders {
		errs = append(errs, fmt.Errorf("video_decoders: %d is not between 0 and %d", c.VideoDecoders, link.MaxDecoders))
	}
	if c.MaxProcessesPerGPU < 0 || c.MaxProcessesPerGPU > cgroup.MaxProcesses {
		errs = append(errs, fmt.Errorf("max_processes_per_gpu: %d is not between 0 and %d", c.MaxProcessesPerGPU, cgroup.MaxProcesses))
	}
	if len(c.GangdAddrs) == 0 && c.ConsulAddr == "" {
		c.ConsulAddr = defaultConsulAddress
	}
	return c, errors.Join(errs...)
}

func (c nodeConfig) uploadOutageTimeout() (time.Duration, error) {
	timeout, err := time.ParseDuration(c.PartialOutputTimeout)
	if err != nil || timeout <= 0 {
		err = fmt.Errorf(`partial_output_timeout: %q is not a positive duration such as "30m"`, c.PartialOutputTimeout)
	}
	return timeout, err
}

func (c nodeConfig) checkPorts() error {
	ports, err := portrange.Parse(c.PortRange)
	if ports.Contains(c.WeightsPort) {
		return fmt.Errorf("weights_port: %d is in port_range, where a lane could take it: remove weights_port, or choose another port", c.WeightsPort)
	}
	return err
}

func (c nodeConfig) ports() portrange.Range {
	ports, _ := portrange.Parse(c.PortRange) // decodeNodeConfig has checked it
	return ports
}

func checkSpot(source string) error {
	if source == "" {
		return nil
	}
	if _, err := spot.Parse(source); err != nil {
		return fmt.Errorf("spot: %w", err)
	}
	return nil
}

func checkDevices(patterns []string) error {
	for _, pattern := range patterns {
		if _, err := filepath.Match(pattern, ""); err != nil || !strings.HasPrefix(pattern, "/dev/") {
			return fmt.Errorf(`devices: %q is not a device file pattern such as "/dev/dri/*"`, pattern)
		}
	}
	return nil
}

func (c nodeConfig) gpuConfig() gpu.Config {
	return gpu.Config{NVML: c.NVML, Mock: gpu.Mock{Node: c.MockNode, GPUs: c.MockGPUs, FaultFile: c.FaultFile}}
}

func (c nodeConfig) credentials() link.Credentials {
	return link.Credentials{TokenFile: c.TokenFile, CAFile: c.CAFile, ServerName: c.ServerName, CertFile: c.CertFile, KeyFile: c.KeyFile}
}

// keeperSettings returns the settings that are passed to keepers. It passes the paths of secret files rather than
// their content. A runner sees neither the keeper's arguments nor its environment, and cannot read root's files.
func (c nodeConfig) keeperSettings() lane.Node {
	channels, _ := parseIMEXChannels(c.IMEXChannels) // decodeNodeConfig has checked them
	return lane.Node{
		GangdAddresses: c.GangdAddrs, ConsulAddress: c.ConsulAddr, ConsulToken: c.ConsulToken, AdvertiseAddress: c.AdvertiseAddr,
		Credentials: c.credentials(),
		NVML:        c.NVML, MockNode: c.MockNode, MockGPUs: c.MockGPUs, FaultFile: c.FaultFile,
		Devices: c.Devices, Rails: c.Rails, StateDir: c.StateDir, WeightsDir: c.WeightsDir, Ports: c.ports(), DiskMinFreeMiB: c.DiskMinFreeMiB,
		MaxProcessesPerGPU: c.MaxProcessesPerGPU, IMEXChannels: channels,
		NoTenantCache: c.TenantCacheMaxMiB != nil && *c.TenantCacheMaxMiB == 0,
	}
}
