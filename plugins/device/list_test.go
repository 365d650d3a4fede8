package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/NVIDIA/go-nvml/pkg/nvml"

	"github.com/gangd/gangd/internal/node/gpu/nvmltest"
	"github.com/gangd/gangd/internal/node/gpulist"
)

func listedGPUs(t *testing.T) []gpulist.GPU {
	t.Helper()
	var out bytes.Buffer
	var list gpulist.List
	if err := errors.Join(listGPUs(t.Context(), &out), json.NewDecoder(&out).Decode(&list)); err != nil {
		t.Fatal(err)
	}
	return list.GPUs
}

func TestListGPUs_Workstation(t *testing.T) {
	nvmltest.Run(t, func(d *nvmltest.Driver) {
		d.Set("workstation")
		for _, count := range []int{1, 2, 8, 3} {
			d.Set("gpus", fmt.Sprint(count))
			gpus := listedGPUs(t)
			if len(gpus) != count || gpus[count-1] != (gpulist.GPU{Index: count - 1, Model: "RTX4090-24GB"}) {
				t.Errorf("got %+v, want %d free GPUs", gpus, count)
			}
		}

		desktop := startIdleProcess(t)
		browser := startIdleProcess(t)
		training := startIdleProcess(t)
		d.Set("processes",
			fmt.Sprintf("0 g %d 400", desktop),
			fmt.Sprintf("1 g %d 400", desktop), fmt.Sprintf("1 g %d 900", browser),
			fmt.Sprintf("2 c %d 5000", training))
		gpus := listedGPUs(t)
		if gpus[0].ForeignUse != "" {
			t.Errorf("a small desktop takes a GPU out of service: %s", gpus[0].ForeignUse)
		}
		if use := gpus[1].ForeignUse; !strings.Contains(use, fmt.Sprint("by PID ", browser)) || !strings.Contains(use, "close some") {
			t.Errorf("ForeignUse with a large desktop = %q, want the browser's PID and a remedy", use)
		}
		if use := gpus[2].ForeignUse; !strings.Contains(use, fmt.Sprint("by PID ", training)) {
			t.Errorf("ForeignUse with another user's job = %q, want that job's PID", use)
		}
	})
}

func TestListGPUs_ReportsWhatIsMissing(t *testing.T) {
	nvmltest.Run(t, func(d *nvmltest.Driver) {
		for code, remedy := range map[nvml.Return]string{
			nvml.ERROR_DRIVER_NOT_LOADED:       "modprobe nvidia",
			nvml.ERROR_LIB_RM_VERSION_MISMATCH: "reboot",
			nvml.ERROR_NO_PERMISSION:           "join the group",
			nvml.SUCCESS:                       "reports no GPU",
		} {
			d.Set("init", fmt.Sprint(int(code)))
			d.Set("gpus", "0")
			if err := listGPUs(t.Context(), io.Discard); err == nil || !strings.Contains(err.Error(), remedy) {
				t.Errorf("with code %d: got %v, want %q", code, err, remedy)
			}
		}
	})
}
