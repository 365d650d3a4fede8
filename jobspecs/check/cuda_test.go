//go:build full

package check

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/gangd/gangd/jobspecs/pythontest"
)

// expectOwnDevices requires that the lane's worker i has bound NCCL to its GPU i.
func (l *lane) expectOwnDevices(t *testing.T, firstRank, workers int) {
	t.Helper()
	for local := range workers {
		path := filepath.Join(l.dir, fmt.Sprint("bound.", firstRank+local))
		got, err := os.ReadFile(path)
		if want := fmt.Sprint("cuda:", local); string(got) != want {
			t.Errorf("rank %d bound NCCL to %q, want %s: %v", firstRank+local, got, want, err)
		}
		os.Remove(path)
	}
}

// The environment "gangrun" has PyTorch's CUDA build, whose NCCL backend chooses a device by itself.
func TestTraining_Check_ImitatedCUDA(t *testing.T) {
	t.Parallel()
	python := pythontest.Interpreter(t, "gangrun")
	gpus := []string{"GPU-a", "GPU-b", "GPU-c"}
	all := strings.Join(gpus, ", ")
	l := openLane(t, gpus, python, "testdata/imitated_cuda.py")

	t.Run("each worker of a node binds its own GPU", func(t *testing.T) {
		l.expectEnding(t, l.order("required"), "check_all_reduce: ")
		l.expectOwnDevices(t, 0, len(gpus))
	})
	t.Run("each worker of a pair binds its own GPU", func(t *testing.T) {
		partner := openLane(t, gpus, python, "testdata/imitated_cuda.py")
		var members sync.WaitGroup
		order := l.order("pair")
		order.World = 2
		order.Peers = []string{"127.0.0.1", "127.0.0.1"}
		for rank, member := range []*lane{l, partner} {
			memberOrder := order
			memberOrder.Rank = rank
			memberOrder.OutputDir = member.dir
			members.Go(func() { member.expectEnding(t, memberOrder, "check_all_reduce: ") })
		}
		members.Wait()
		l.expectOwnDevices(t, 0, len(gpus))
		partner.expectOwnDevices(t, len(gpus), len(gpus))
	})
	t.Run("a failure has the cause from NCCL's log", func(t *testing.T) {
		if got, _ := l.run(t, l.order("required"), ""); !strings.Contains(got, "no socket interface found") {
			t.Error(got)
		}
	})
	t.Run("software errors are not reported as hardware faults", func(t *testing.T) {
		l.expectEnding(t, l.order("required"), "check_cuda: "+all+": RuntimeError: The NVIDIA driver on your system is too old", "old-driver."+nodeName)
		l.expectEnding(t, l.order("required"), "check_cuda: "+all+": AcceleratorError: CUDA error: no kernel image", "old-gpu."+nodeName)
		l.expectEnding(t, l.order("required"), "check_gpu_memory_in_use: "+all, "full."+nodeName)
		l.expectEnding(t, l.order("required"), "check_torch: "+all, "no-nccl."+nodeName)
	})
}
