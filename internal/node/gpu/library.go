package gpu

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/NVIDIA/go-nvml/pkg/nvml"
	"github.com/hashicorp/go-hclog"
)

// Valid values of Config.NVML.
const (
	NVMLReal        = "real"
	NVMLMockDGXA100 = "mock:dgxa100"
	NVMLMockDGXH100 = "mock:dgxh100"
	NVMLMockDGXH200 = "mock:dgxh200"
	NVMLMockDGXB200 = "mock:dgxb200"
)

// Config selects an NVML library. Its errors use the field names of the plugins' configuration: nvml, mock_node,
// mock_gpus, mock_island_gpus and fault_file.
type Config struct {
	// NVML is "real", which is the default, or the name of a simulated server.
	NVML string
	// Mock configures a simulated server. It must be zero for real GPUs.
	Mock Mock
	// Log receives non-fatal errors. It may be nil.
	Log hclog.Logger
}

// Mock holds the settings of a simulated server.
type Mock struct {
	// Node seeds the GPU UUIDs. Nodes with different names have different GPUs, and all processes that use the same
	// name see the same GPUs.
	Node string
	// GPUs is the number of GPUs, from 1 to 8. Zero means 8.
	GPUs int
	// IslandGPUs is the size of each NVLink island. GPUs are grouped in index order. Zero means one island of all GPUs.
	IslandGPUs int
	// FaultFile is the optional path of the fault file, which the package comment describes. The file need not exist yet.
	FaultFile string
}

// Validate checks the configuration without opening the library.
func (c Config) Validate() error {
	if c.NVML == "" || c.NVML == NVMLReal {
		if c.Mock != (Mock{}) {
			return fmt.Errorf("mock_node, mock_gpus, mock_island_gpus and fault_file need a simulated NVML: set nvml = %q, or remove them", NVMLMockDGXH100)
		}
		return nil
	}
	if _, ok := mockServers[c.NVML]; !ok {
		return fmt.Errorf("nvml = %q: must be %q or one of the simulated servers %q",
			c.NVML, NVMLReal, slices.Sorted(maps.Keys(mockServers)))
	}
	return c.Mock.validate()
}

func (m Mock) validate() error {
	if m.Node == "" {
		return errors.New("mock_node is empty: give each simulated node a unique name, from which its GPU UUIDs are derived")
	}
	if m.GPUs < 0 || m.GPUs > dgxGPUs {
		return fmt.Errorf("mock_gpus = %d: a simulated server has 1 to %d GPUs", m.GPUs, dgxGPUs)
	}
	if m.IslandGPUs < 0 || m.IslandGPUs > dgxGPUs {
		return fmt.Errorf("mock_island_gpus = %d: an NVLink island has 1 to %d GPUs", m.IslandGPUs, dgxGPUs)
	}
	return nil
}

// Library is an open NVML library. It is safe for concurrent use. With a real driver, any method can block for a long
// time, or forever, while a GPU hangs.
type Library struct {
	api  nvml.Interface
	log  hclog.Logger
	real bool

	handles handles
	// abandoned is set once the GPUs method has given up on a hung call.
	abandoned atomic.Bool
}

// Open opens the NVML library that the configuration selects. It fails if the configuration is invalid. Its error
// wraps nvml.ERROR_LIBRARY_NOT_FOUND if the driver's library cannot be loaded, and nvml.ERROR_DRIVER_NOT_LOADED if
// the library finds no driver.
func Open(c Config) (*Library, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	log := c.Log
	if log == nil {
		log = hclog.NewNullLogger()
	}
	if _, ok := mockServers[c.NVML]; ok {
		return &Library{api: newMockServer(c.NVML, c.Mock, log), log: log}, nil
	}
	l := &Library{api: nvml.New(), log: log, real: true}
	if ret := l.api.Init(); ret != nvml.SUCCESS {
		return nil, openError(ret)
	}
	return l, nil
}

func openError(ret nvml.Return) error {
	switch ret {
	case nvml.ERROR_LIBRARY_NOT_FOUND:
		return fmt.Errorf("opening NVML: libnvidia-ml.so.1 is not in the dynamic linker's search path: install the NVIDIA driver with its compute libraries, and run ldconfig: %w", ret)
	case nvml.ERROR_DRIVER_NOT_LOADED:
		return fmt.Errorf("opening NVML: found libnvidia-ml.so.1, but the nvidia kernel module is not loaded: run modprobe nvidia as root, and see dmesg if that fails: %w", ret)
	case nvml.ERROR_NO_PERMISSION:
		return fmt.Errorf("opening NVML: this user may not open /dev/nvidiactl or a GPU: join the group that ls -l /dev/nvidia* shows: %w", ret)
	case nvml.ERROR_LIB_RM_VERSION_MISMATCH:
		return fmt.Errorf("opening NVML: version mismatch between libnvidia-ml.so.1 and the nvidia kernel module: reboot after upgrading the driver: %w", ret)
	default:
		return fmt.Errorf("opening NVML: nvmlInit failed; check nvidia-smi: %w", ret)
	}
}

// Close shuts down NVML. It leaves the library loaded if a call that the GPUs method abandoned may still be running.
func (l *Library) Close() error {
	if l.abandoned.Load() {
		return nil
	}
	if ret := l.api.Shutdown(); ret != nvml.SUCCESS {
		return fmt.Errorf("closing NVML: %w", ret)
	}
	return nil
}

// Real reports whether the GPUs are real, and therefore have device files.
func (l *Library) Real() bool { return l.real }

// DriverVersion returns the NVIDIA driver's version, such as "550.54.15".
func (l *Library) DriverVersion() (string, error) {
	version, ret := l.api.SystemGetDriverVersion()
	if ret != nvml.SUCCESS {
		return "", fmt.Errorf("reading the driver's version from NVML: %w", ret)
	}
	return version, nil
}

// hasFunction reports whether the loaded library has a function that older drivers lack. Calling a missing function would
// crash the process.
func (l *Library) hasFunction(symbol string) bool {
	return l.api.Extensions().LookupSymbol(symbol) == nil
}

// cString converts a fixed-size, NUL-terminated C array to a string.
func cString(chars []int8) string {
	var b strings.Builder
	for _, c := range chars {
		if c == 0 {
			break
		}
		b.WriteByte(byte(c))
	}
	return b.String()
}

// isUnsupported reports whether a return code means that the GPU or driver lacks the feature, rather than that the call
// failed or was denied.
func isUnsupported(ret nvml.Return) bool {
	return ret == nvml.ERROR_NOT_SUPPORTED || ret == nvml.ERROR_FUNCTION_NOT_FOUND
}
