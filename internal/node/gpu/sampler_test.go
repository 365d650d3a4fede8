package gpu

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"

	"github.com/NVIDIA/go-nvml/pkg/nvml"

	"github.com/gangd/gangd/internal/node/gpu/nvmltest"
)

// bufferedDevice has a sample buffer, and returns all of it whatever timestamp it is given.
type bufferedDevice struct {
	nvml.Device
	buffer []nvml.Sample
}

func (d *bufferedDevice) GetSamples(nvml.SamplingType, uint64) (nvml.ValueType, []nvml.Sample, nvml.Return) {
	return nvml.VALUE_TYPE_UNSIGNED_INT, d.buffer, nvml.SUCCESS
}

func (d *bufferedDevice) add(percents ...uint32) {
	for _, percent := range percents {
		entry := nvml.Sample{TimeStamp: uint64(len(d.buffer) + 1)}
		binary.NativeEndian.PutUint32(entry.SampleValue[:], percent)
		d.buffer = append(d.buffer, entry)
	}
}

func newTestSampler(t *testing.T, faults string) (*Sampler, []string, string) {
	file := filepath.Join(t.TempDir(), "faults")
	if err := os.WriteFile(file, []byte(faults), 0o600); err != nil {
		t.Fatal(err)
	}
	library, err := Open(Config{NVML: NVMLMockDGXH100, Mock: Mock{Node: "n", GPUs: 3, FaultFile: file}})
	if err != nil {
		t.Fatal(err)
	}
	uuids := []string{mockUUID("n", 0), mockUUID("n", 1), mockUUID("n", 2)}
	return NewSampler(library, uuids), uuids, file
}

func TestSampler_AveragesTheDriversBuffer(t *testing.T) {
	s, uuids, _ := newTestSampler(t, "load 7 gpu 0\n")
	h, err := s.library.find(uuids[0])
	if err != nil {
		t.Fatal(err)
	}
	device := &bufferedDevice{Device: h.device}
	h.device = device
	for _, c := range []struct {
		buffered []uint32
		want     int
	}{{[]uint32{100, 50, 0}, 50}, {[]uint32{0, 1, 0, 0}, 1}, {[]uint32{0, 0}, 0}, {nil, 7}} {
		device.add(c.buffered...)
		if got := s.Read()[uuids[0]].BusyPercent; got != c.want {
			t.Errorf("after %v: %d%%, want %d%%", c.buffered, got, c.want)
		}
	}
}

func TestSampler_SkipsAHungGPU(t *testing.T) {
	s, uuids, file := newTestSampler(t, "hang gpu 2\nload 100 gpu 1\nload 101 gpu 0\n")
	defer os.Remove(file) // ends the hang
	s.library.SimulateLoad(map[string]Load{uuids[0]: {50, 2048}, uuids[1]: {Percent: 10}})
	for range 2 {
		read := s.Read()
		if len(read) != 2 || read[uuids[0]] != (Sample{50, 2048, 50, 385}) || read[uuids[1]] != (Sample{100, 0, 70, 700}) {
			t.Errorf("samples = %+v, want the simulated loads of GPUs 0 and 1 only", read)
		}
	}
}

func TestSampler_ReadsTheRealLibrary(t *testing.T) {
	nvmltest.Run(t, func(d *nvmltest.Driver) {
		uuids := []string{nvmltest.UUID(0), nvmltest.UUID(1)}
		s := NewSampler(openReal(t), uuids)
		s.Read()
		d.Set("processes", "0 c 2 30000")
		d.Set("lost.1")
		before := d.Calls()
		read := s.Read()
		if want := (Sample{BusyPercent: 25, UsedMiB: 30000, Celsius: 31, Watts: 72}); len(read) != 1 || read[uuids[0]] != want {
			t.Errorf("read %+v, want %+v for the first GPU only", read, want)
		}
		if calls := d.Calls() - before; calls > 6 {
			t.Errorf("%d NVML calls, want 5 and 1 for the lost GPU", calls)
		}
	})
}
