package gpu

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math/bits"
	"reflect"
	"slices"
	"sync/atomic"
	"time"

	"github.com/NVIDIA/go-nvml/pkg/nvml"
	"github.com/NVIDIA/go-nvml/pkg/nvml/mock"
	"github.com/NVIDIA/go-nvml/pkg/nvml/mock/dgxa100"
	"github.com/NVIDIA/go-nvml/pkg/nvml/mock/dgxb200"
	"github.com/NVIDIA/go-nvml/pkg/nvml/mock/dgxh100"
	"github.com/NVIDIA/go-nvml/pkg/nvml/mock/dgxh200"
	"github.com/NVIDIA/go-nvml/pkg/nvml/mock/gpus"
	"github.com/NVIDIA/go-nvml/pkg/nvml/mock/server"
	"github.com/google/uuid"
	"github.com/hashicorp/go-hclog"
)

// mockServers lists go-nvml's simulated servers. Each has 8 GPUs, split evenly between two sockets.
var mockServers = map[string]mockModel{
	NVMLMockDGXA100: {new: dgxa100.NewWithGPUs, gpu: gpus.A100_SXM4_40GB, memoryMiB: 40960, nvlinks: 12, watts: 400},
	NVMLMockDGXH100: {new: dgxh100.NewWithGPUs, gpu: gpus.H100_SXM5_80GB, memoryMiB: 81559, nvlinks: 18, watts: 700, fabric: true},
	NVMLMockDGXH200: {new: dgxh200.NewWithGPUs, gpu: gpus.H200_SXM5_141GB, memoryMiB: 143771, nvlinks: 18, watts: 700, fabric: true},
	NVMLMockDGXB200: {new: dgxb200.NewWithGPUs, gpu: gpus.B200_SXM5_180GB, memoryMiB: 183359, nvlinks: 18, watts: 1000, fabric: true},
}

const (
	dgxGPUs      = 8
	dgxPerSocket = 4
)

// mockModel holds the properties that differ between the simulated servers.
type mockModel struct {
	new     func(...gpus.Config) *server.Server
	gpu     gpus.Config
	nvlinks int // the number of NVLinks of each GPU
	watts   uint32
	// memoryMiB is what nvidia-smi shows for the real product. go-nvml has the nominal size.
	memoryMiB uint64
	// fabric is true if the GPUs register with the NVSwitch fabric, as Hopper and later GPUs do.
	fabric bool
}

// mockPoll is how often a wait for events polls the fault file.
const mockPoll = 40 * time.Millisecond

// mockServer extends go-nvml's simulated server with missing functions and with faults. Frequently called functions
// are overridden by methods, because go-nvml's mocks record every call and its arguments forever.
type mockServer struct {
	*server.Server
	devices    []*mockDevice
	islandGPUs int
	faults     *faultFile
}

// mockDevice is one GPU of a mockServer.
type mockDevice struct {
	*server.Device
	model  mockModel
	faults *faultFile
	// switched is true if the GPU's links lead to switches. Otherwise they are distributed round-robin over peers.
	switched bool
	peers    []*mockDevice
	// simulated is set by SimulateLoad.
	simulated atomic.Pointer[Load]
}

func newMockServer(name string, c Mock, log hclog.Logger) *mockServer {
	count := cmp.Or(c.GPUs, dgxGPUs)
	model := mockServers[name]
	model.gpu.MemoryMB = model.memoryMiB
	s := &mockServer{
		Server:     model.new(gpus.Multiple(count, model.gpu)...),
		islandGPUs: c.IslandGPUs,
		faults:     newFaultFile(c.FaultFile, count, log),
	}
	s.islandGPUs = cmp.Or(s.islandGPUs, count)
	stubUnsetFuncs(&s.Interface)
	for index := range s.Devices {
		d := &mockDevice{Device: s.Devices[index].(*server.Device), model: model, faults: s.faults}
		d.UUID = mockUUID(c.Node, index)
		stubUnsetFuncs(&d.Device.Device)
		s.devices = append(s.devices, d)
	}
	s.connectGPUs()
	return s
}

// connectGPUs wires the simulated NVLinks. With one island, all GPUs are connected through switches. With several,
// the GPUs of each island are connected directly.
func (s *mockServer) connectGPUs() {
	for _, d := range s.devices {
		d.switched = s.islandGPUs >= len(s.devices)
		for _, other := range s.devices {
			if other != d && other.Index/s.islandGPUs == d.Index/s.islandGPUs {
				d.peers = append(d.peers, other)
			}
		}
	}
}

// stubUnsetFuncs makes a mock's unset functions return ERROR_NOT_SUPPORTED instead of panicking. It takes a pointer
// to one of go-nvml's mocks.
func stubUnsetFuncs(functions any) {
	fields := reflect.ValueOf(functions).Elem()
	for i := range fields.NumField() {
		field := fields.Field(i)
		if field.Kind() != reflect.Func || !field.CanSet() || !field.IsNil() {
			continue
		}
		kind := field.Type()
		field.Set(reflect.MakeFunc(kind, func([]reflect.Value) []reflect.Value {
			results := make([]reflect.Value, kind.NumOut())
			for i := range results {
				results[i] = reflect.Zero(kind.Out(i))
				if kind.Out(i) == reflect.TypeFor[nvml.Return]() {
					results[i] = reflect.ValueOf(nvml.ERROR_NOT_SUPPORTED)
				}
			}
			return results
		}))
	}
}

// mockUUID derives a GPU's UUID from its node name and index, so that every process computes the same one.
func mockUUID(node string, index int) string {
	return "GPU-" + uuid.NewSHA1(uuid.NameSpaceOID, fmt.Appendf(nil, "gangd mock GPU %d of node %s", index, node)).String()
}

// Extensions returns the symbol lookup of the simulated library.
func (s *mockServer) Extensions() nvml.ExtendedInterface { return mockSymbols{} }

type mockSymbols struct{}

// LookupSymbol finds every function except one, which cannot be simulated because its result calls into the real library.
func (mockSymbols) LookupSymbol(symbol string) error {
	if symbol == "nvmlDeviceGetGpuFabricInfoV" {
		return fmt.Errorf("%s is not simulated", symbol)
	}
	return nil
}

func (s *mockServer) DeviceGetHandleByIndex(index int) (nvml.Device, nvml.Return) {
	if index < 0 || index >= len(s.devices) {
		return nil, nvml.ERROR_INVALID_ARGUMENT
	}
	return s.devices[index], nvml.SUCCESS
}

// DeviceGetHandleByUUID fails if any GPU is lost, as nvml.h says.
func (s *mockServer) DeviceGetHandleByUUID(id string) (nvml.Device, nvml.Return) {
	if slices.ContainsFunc(s.devices, func(d *mockDevice) bool { return d.state().lost }) {
		return nil, nvml.ERROR_GPU_IS_LOST
	}
	for _, d := range s.devices {
		if d.UUID == id {
			return d, nvml.SUCCESS
		}
	}
	return nil, nvml.ERROR_NOT_FOUND
}

// respond blocks while the GPU hangs, and fails if it is lost. The calls that list a GPU do not use it, so the node's
// inventory is complete after a restart.
func (d *mockDevice) respond() nvml.Return {
	for d.state().hung {
		time.Sleep(mockPoll)
	}
	if d.state().lost {
		return nvml.ERROR_GPU_IS_LOST
	}
	return nvml.SUCCESS
}

func (d *mockDevice) state() mockState { return d.faults.state(d.Index) }

func (d *mockDevice) GetPciInfo() (nvml.PciInfo, nvml.Return) {
	pci := nvml.PciInfo{PciDeviceId: d.Config.PciDeviceId, Bus: uint32(d.Index)}
	for i, c := range []byte("0000" + d.PciBusID) {
		pci.BusId[i] = int8(c)
	}
	return pci, nvml.SUCCESS
}

func (d *mockDevice) GetMemoryAffinity(nodes int, _ nvml.AffinityScope) ([]uint, nvml.Return) {
	words := make([]uint, (nodes+bits.UintSize-1)/bits.UintSize)
	words[0] = 1 << (d.Index / dgxPerSocket)
	return words, nvml.SUCCESS
}

func (d *mockDevice) GetTopologyCommonAncestor(other nvml.Device) (nvml.GpuTopologyLevel, nvml.Return) {
	index, ret := other.GetIndex()
	switch {
	case ret != nvml.SUCCESS:
		return 0, ret
	case index == d.Index:
		return nvml.TOPOLOGY_INTERNAL, nvml.SUCCESS
	case index/dgxPerSocket == d.Index/dgxPerSocket:
		return nvml.TOPOLOGY_NODE, nvml.SUCCESS
	default:
		return nvml.TOPOLOGY_SYSTEM, nvml.SUCCESS
	}
}

// connectedLinks returns the number of connected NVLinks. Without switches, each peer gets the same number of links.
func (d *mockDevice) connectedLinks() int {
	switch {
	case d.switched:
		return d.model.nvlinks
	case len(d.peers) > 0:
		return d.model.nvlinks / len(d.peers) * len(d.peers)
	default:
		return 0
	}
}

func (d *mockDevice) GetNvLinkState(link int) (nvml.EnableState, nvml.Return) {
	switch {
	case link >= d.model.nvlinks:
		return nvml.FEATURE_DISABLED, nvml.ERROR_INVALID_ARGUMENT
	case link >= d.connectedLinks()-d.state().linksDown:
		return nvml.FEATURE_DISABLED, nvml.SUCCESS
	default:
		return nvml.FEATURE_ENABLED, nvml.SUCCESS
	}
}

func (d *mockDevice) GetNvLinkRemoteDeviceType(link int) (nvml.IntNvLinkDeviceType, nvml.Return) {
	switch {
	case link >= d.connectedLinks():
		return nvml.NVLINK_DEVICE_TYPE_UNKNOWN, nvml.ERROR_INVALID_ARGUMENT
	case d.switched:
		return nvml.NVLINK_DEVICE_TYPE_SWITCH, nvml.SUCCESS
	default:
		return nvml.NVLINK_DEVICE_TYPE_GPU, nvml.SUCCESS
	}
}

func (d *mockDevice) GetNvLinkRemotePciInfo(link int) (nvml.PciInfo, nvml.Return) {
	if d.switched || link >= d.connectedLinks() {
		return nvml.PciInfo{}, nvml.ERROR_NOT_SUPPORTED
	}
	return d.peers[link%len(d.peers)].GetPciInfo()
}

func (d *mockDevice) GetFieldValues(values []nvml.FieldValue) nvml.Return {
	state := d.state()
	known := map[uint32]uint32{
		nvml.FI_DEV_GET_GPU_RECOVERY_ACTION:           uint32(state.action),
		nvml.FI_DEV_NVLINK_RECOVERY_ERROR_COUNT_TOTAL: uint32(state.linkRecoveries),
	}
	for i := range values {
		number, ok := known[values[i].FieldId]
		if !ok {
			values[i].NvmlReturn = uint32(nvml.ERROR_NOT_SUPPORTED)
			continue
		}
		values[i].ValueType = uint32(nvml.VALUE_TYPE_UNSIGNED_INT)
		values[i].NvmlReturn = uint32(nvml.SUCCESS)
		binary.NativeEndian.PutUint32(values[i].Value[:4], number)
	}
	return nvml.SUCCESS
}

func (d *mockDevice) GetRemappedRows() (correctable, uncorrectable int, pending, failed bool, ret nvml.Return) {
	state := d.state()
	return 0, state.remappedRows, state.remapPending, state.remapFailed, nvml.SUCCESS
}

func (d *mockDevice) GetTotalEccErrors(kind nvml.MemoryErrorType, _ nvml.EccCounterType) (uint64, nvml.Return) {
	if kind != nvml.MEMORY_ERROR_TYPE_UNCORRECTED {
		return 0, nvml.SUCCESS
	}
	return d.state().memoryErrors, nvml.SUCCESS
}

func (d *mockDevice) GetMigMode() (current, pending int, ret nvml.Return) {
	if d.state().mig {
		return nvml.DEVICE_MIG_ENABLE, nvml.DEVICE_MIG_ENABLE, nvml.SUCCESS
	}
	return nvml.DEVICE_MIG_DISABLE, nvml.DEVICE_MIG_DISABLE, nvml.SUCCESS
}

func (d *mockDevice) GetGpuFabricInfo_v4() (nvml.GpuFabricInfo_v4, nvml.Return) {
	switch {
	case !d.model.fabric:
		return nvml.GpuFabricInfo_v4{}, nvml.ERROR_NOT_SUPPORTED
	case d.state().fabricDown:
		return nvml.GpuFabricInfo_v4{State: nvml.GPU_FABRIC_STATE_IN_PROGRESS}, nvml.SUCCESS
	default:
		return nvml.GpuFabricInfo_v4{State: nvml.GPU_FABRIC_STATE_COMPLETED}, nvml.SUCCESS
	}
}

// GetCurrentClocksEventReasons returns the idle reason, plus any simulated throttle reasons.
func (d *mockDevice) GetCurrentClocksEventReasons() (uint64, nvml.Return) {
	return d.state().throttle | nvml.ClocksEventReasonGpuIdle, d.respond()
}

func (d *mockDevice) GetEnforcedPowerLimit() (uint32, nvml.Return) {
	return d.model.watts * 1000, nvml.SUCCESS
}

// GetMemoryInfo reports the memory used by the fault file's processes and the simulated load.
func (d *mockDevice) GetMemoryInfo() (nvml.Memory, nvml.Return) {
	total := d.Config.MemoryMB << 20
	used := d.usedBytes()
	return nvml.Memory{Total: total, Used: used, Free: total - min(used, total)}, nvml.SUCCESS
}

func (d *mockDevice) GetMemoryInfo_v2() (nvml.Memory_v2, nvml.Return) {
	if ret := d.respond(); ret != nvml.SUCCESS {
		return nvml.Memory_v2{}, ret
	}
	total := d.Config.MemoryMB << 20
	used := d.usedBytes()
	return nvml.Memory_v2{Total: total, Used: used, Free: total - min(used, total)}, nvml.SUCCESS
}

func (d *mockDevice) GetComputeRunningProcesses() ([]nvml.ProcessInfo, nvml.Return) {
	var infos []nvml.ProcessInfo
	for pid, memoryMiB := range d.state().processes {
		infos = append(infos, nvml.ProcessInfo{Pid: uint32(pid), UsedGpuMemory: memoryMiB << 20})
	}
	return infos, nvml.SUCCESS
}

const mockEventTypes = nvml.EventTypeXidCriticalError | nvml.EventTypeDoubleBitEccError |
	nvml.EventTypeDramRetirementEvent | nvml.EventTypeDramRetirementFailure | nvml.EventMigConfigChange

func (d *mockDevice) GetSupportedEventTypes() (uint64, nvml.Return) {
	return mockEventTypes, nvml.SUCCESS
}

func (d *mockDevice) RegisterEvents(types uint64, _ nvml.EventSet) nvml.Return {
	if types&^mockEventTypes != 0 {
		return nvml.ERROR_NOT_SUPPORTED
	}
	return nvml.SUCCESS
}

// mockEvents delivers the events that are appended to the fault file after its creation.
type mockEvents struct {
	mock.EventSet
	server *mockServer
	cursor int
}

func (s *mockServer) EventSetCreate() (nvml.EventSet, nvml.Return) {
	return &mockEvents{server: s, cursor: s.faults.endCursor()}, nvml.SUCCESS
}

func (e *mockEvents) Free() nvml.Return { return nvml.SUCCESS }

func (e *mockEvents) Wait(timeoutMillis uint32) (nvml.EventData, nvml.Return) {
	deadline := time.Now().Add(time.Duration(timeoutMillis) * time.Millisecond)
	for {
		if event, ok := e.server.faults.next(&e.cursor); ok {
			return nvml.EventData{
				Device: e.server.devices[event.gpu], EventType: event.kind, EventData: event.xid,
				GpuInstanceId: ^uint32(0), ComputeInstanceId: ^uint32(0),
			}, nvml.SUCCESS
		}
		left := time.Until(deadline)
		if left <= 0 {
			return nvml.EventData{}, nvml.ERROR_TIMEOUT
		}
		time.Sleep(min(left, mockPoll))
	}
}
