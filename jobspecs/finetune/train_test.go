//go:build full

// Package finetune tests what train.py does only on GPUs. The package e2e runs it on the CPU.
package finetune

import (
	"os"
	"os/exec"
	"testing"

	"github.com/gangd/gangd/jobspecs/pythontest"
)

func TestTraining_Finetune_BindsNCCLToItsOwnGPU(t *testing.T) {
	t.Parallel()
	pythontest.DependOn(t, "train.py", "testdata")
	python := pythontest.Interpreter(t, "gangrun") // this environment has PyTorch's CUDA build
	for name, c := range map[string]struct {
		env  []string
		want string
	}{
		"one process for each GPU":  {env: []string{"LOCAL_RANK=1"}, want: "cuda:1 cuda:1\n"},
		"one process for each node": {want: "cuda:0 cuda:0\n"},
	} {
		cmd := exec.CommandContext(t.Context(), python, "testdata/bound_device.py", "train.py", "--checkpoint-dir", t.TempDir(), "--output-dir", t.TempDir())
		cmd.Env = append(os.Environ(), c.env...)
		cmd.Stderr = t.Output()
		if got, err := cmd.Output(); err != nil || string(got) != c.want {
			t.Errorf("%s: the devices of its tensors and of NCCL are %q, want %q: %v", name, got, c.want, err)
		}
	}
}
