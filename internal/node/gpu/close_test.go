package gpu

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/NVIDIA/go-nvml/pkg/nvml"
	"github.com/NVIDIA/go-nvml/pkg/nvml/mock"
)

func TestClose_KeepsNVMLLoadedUnderAHungCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &Library{api: &mock.Interface{
			DeviceGetCountFunc: func() (int, nvml.Return) { return 1, nvml.SUCCESS },
			DeviceGetHandleByIndexFunc: func(int) (nvml.Device, nvml.Return) {
				<-t.Context().Done()
				return nil, nvml.ERROR_GPU_IS_LOST
			},
			ShutdownFunc: func() nvml.Return { return nvml.ERROR_IN_USE },
		}}
		if _, err := l.GPUs(); !errors.Is(err, errProbeTimeout) {
			t.Errorf("GPUs() = %v, want errProbeTimeout", err)
		}
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	})
}
