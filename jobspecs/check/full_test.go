//go:build full

package check

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/jobspecs/pythontest"
)

// The cases share a lane, because importing torch takes longer than all of them.
func TestTraining_Check_SimulatedGPUs(t *testing.T) {
	t.Parallel()
	gpus := simulatedGPUs(2)
	l := openLane(t, gpus, pythontest.Interpreter(t, "torch"), "testdata/faulty.py")
	impatient := "impatient." + nodeName

	t.Run("saves and resumes", func(t *testing.T) {
		saved := l.expect(t, l.order("required"), "ok")
		for step, want := range map[int]string{saved.I: "ok", saved.I + 1: "check_resume: the checkpoint of step"} {
			order := l.order("resume")
			order.Resume = &runner.Resume{Step: step, Shards: []runner.Shard{{Path: saved.Path, SHA256: saved.SHA256, Bytes: saved.Bytes}}}
			l.expect(t, order, want)
		}
		l.expect(t, l.order("resume"), "check_resume: the gang started without")
	})
	t.Run("names the GPU", func(t *testing.T) {
		l.expect(t, l.order("required"), "check_compute: "+gpus[1]+": bfloat16 matmul: 1 of 16384 values are wrong", "wrong."+gpus[1])
		l.expect(t, l.order("required"), "check_host_memory: "+gpus[0]+": its process was killed by SIGKILL", "crash."+gpus[0])
		l.expect(t, l.order("required"), "check_compute: "+gpus[0], "hang."+gpus[0], impatient)
		l.expect(t, l.order("required"), "check_all_reduce: "+strings.Join(gpus, ", ")+": sum of 2 ranks on "+gpus[1], "wrong-sum."+gpus[1])
	})
	t.Run("gives up on an absent partner", func(t *testing.T) {
		for rank, want := range []string{"check_connect: no connection from 127.0.0.1", "check_connect: cannot connect to 127.0.0.1:"} {
			order := l.order("pair")
			order.Rank = rank
			order.World = 2
			order.Peers = []string{"127.0.0.1", "127.0.0.1"}
			l.expect(t, order, want, impatient)
		}
	})
	t.Run("obeys a cancel", func(t *testing.T) {
		must(os.Create(filepath.Join(l.dir, "hang."+nodeName))).Close()
		if got, _ := l.run(t, l.order("node"), "compute"); !strings.HasPrefix(got, runner.ClassCancelled) {
			t.Error(got)
		}
	})
	t.Run("refuses other params", func(t *testing.T) {
		l.expect(t, l.order("pair"), "check_template")
		l.expect(t, l.order("other"), "check_template")
	})
}

func TestTraining_Check_RealGPUsNeverUseTheCPU(t *testing.T) {
	t.Parallel()
	l := openLane(t, []string{"GPU-5fd4f087-86f3-5a43-b711-4771313afc50"}, pythontest.Interpreter(t, "torch"), "testdata/faulty.py")
	l.expect(t, l.order("required"), "check_cuda: GPU-5fd4f087")
}
