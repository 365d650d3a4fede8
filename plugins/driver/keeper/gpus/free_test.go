package gpus

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/node/gpu"
	"github.com/gangd/gangd/plugins/driver/lane"
)

var twoGPUs = []lane.GPU{{Index: 3, UUID: "a"}, {Index: 4, UUID: "b"}}

type usageFunc func(uuid string) (gpu.Usage, error)

func (f usageFunc) Usage(uuid string) (gpu.Usage, error) { return f(uuid) }

func (f usageFunc) Minor(string) (int, error) { return 0, nil }

func (f usageFunc) ThrottleReasons(string) ([]string, error) { return nil, nil }

func (f usageFunc) open() (NVML, error) { return f, nil }

var errLost = errors.New("GPU is lost")

func TestDescribeHolders_NamesTheProcesses(t *testing.T) {
	for _, c := range []struct {
		gpu4Usage gpu.Usage
		err       error
		want      string
	}{
		{gpu4Usage: gpu.Usage{UsedMiB: 600}, want: ""},
		{gpu4Usage: gpu.Usage{Processes: []gpu.Process{{PID: 42, MemoryMiB: 7}}}, want: "process 42 uses GPU 4 (b) with 7 MiB"},
		{gpu4Usage: gpu.Usage{UsedMiB: 9000}, want: "9000 MiB of GPU 4 (b) are in use, but NVML reports no process"},
		{err: errLost, want: "failed to query GPU 4 (b): GPU is lost"},
	} {
		usage := usageFunc(func(uuid string) (gpu.Usage, error) {
			if uuid == "b" {
				return c.gpu4Usage, c.err
			}
			return gpu.Usage{}, nil
		})
		if got := describeHolders(usage.open, twoGPUs); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

// A GPU does not count as free while NVML fails, whether the failure is temporary or permanent.
func TestAwaitFree_FailedQueryIsNotFree(t *testing.T) {
	for name, c := range map[string]struct {
		respondsAfter time.Duration // when NVML starts to respond
		opensAfter    time.Duration // when NVML can be opened
		want          string        // text of the expected error
	}{
		"NVML responds after a delay": {respondsAfter: 2 * time.Second},
		"NVML opens after a delay":    {opensAfter: 2 * time.Second},
		"NVML never responds":         {respondsAfter: time.Hour, want: "10s: failed to query GPU 3 (a): GPU is lost; failed to query GPU 4"},
		"NVML cannot be opened":       {opensAfter: time.Hour, want: "10s: NVML process query failed: no driver"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				usage := usageFunc(func(string) (gpu.Usage, error) {
					if time.Since(began) < c.respondsAfter {
						return gpu.Usage{}, errLost
					}
					return gpu.Usage{}, nil
				})
				err := awaitFree(t.Context(), func() (NVML, error) {
					if time.Since(began) < c.opensAfter {
						return nil, errors.New("no driver")
					}
					return usage, nil
				}, twoGPUs)
				if c.want == "" {
					if took := time.Since(began); err != nil || took < 2*time.Second || took > 3*time.Second {
						t.Errorf("awaitFree returned after %v with %v, want success as soon as NVML responds", took, err)
					}
				} else if err == nil || !strings.Contains(err.Error(), c.want) {
					t.Errorf("got %v, want %q", err, c.want)
				}
			})
		})
	}
}

// A call to NVML that hangs is abandoned.
func TestAwaitFree_AbandonsHungNVML(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		unstuck := make(chan struct{})
		usage := usageFunc(func(string) (gpu.Usage, error) { <-unstuck; return gpu.Usage{}, nil })
		err := awaitFree(t.Context(), usage.open, twoGPUs)
		if err == nil || !strings.Contains(err.Error(), "NVML is not responding") {
			t.Errorf("got %v, want an error that NVML is not responding", err)
		}
		close(unstuck)
	})
}

func TestOpener_CachesNVML(t *testing.T) {
	open := Opener(lane.Node{NVML: gpu.NVMLMockDGXH100, MockNode: "n1"}, hclog.NewNullLogger())
	first, err := open()
	if err != nil {
		t.Fatal(err)
	}
	if again, err := open(); err != nil || again != first {
		t.Errorf("opened %v, then %v, %v; want the same library twice", first, again, err)
	}
}

// Unless the GPUs are simulated, none counts as free without NVML.
func TestAwaitFree_FailsWithoutNVML(t *testing.T) {
	open := Opener(lane.Node{}, hclog.NewNullLogger())
	if _, err := open(); err == nil {
		t.Skip("this machine has an NVIDIA driver")
	}
	if got := describeHolders(open, twoGPUs); !strings.Contains(got, "NVML process query failed: opening NVML: ") {
		t.Errorf("got %q, want an error about opening NVML", got)
	}
}
