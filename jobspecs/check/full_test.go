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
	shortTimeoutFault := "impatient." + nodeName

	t.Run("saves and resumes", func(t *testing.T) {
		saved := l.expectEnding(t, l.order("required"), "ok")
		for step, want := range map[int]string{saved.I: "ok", saved.I + 1: "check_resume: the checkpoint of step"} {
			order := l.order("resume")
			order.Resume = &runner.Resume{Step: step, Shards: []runner.Shard{{Path: saved.Path, SHA256: saved.SHA256, Bytes: saved.Bytes}}}
			l.expectEnding(t, order, want)
		}
		l.expectEnding(t, l.order("resume"), "check_resume: the gang started without")
	})
	t.Run("a failure names the faulty GPU", func(t *testing.T) {
		l.expectEnding(t, l.order("required"), "check_compute: "+gpus[1]+": bfloat16 matmul: 1 of 16384 values are wrong", "wrong."+gpus[1])
		l.expectEnding(t, l.order("required"), "check_host_memory: "+gpus[0]+": its process was killed by SIGKILL", "crash."+gpus[0])
		l.expectEnding(t, l.order("required"), "check_compute: "+gpus[0], "hang."+gpus[0], shortTimeoutFault)
		l.expectEnding(t, l.order("required"), "check_all_reduce: "+strings.Join(gpus, ", ")+": sum of 2 ranks on "+gpus[1], "wrong-sum."+gpus[1])
	})
	t.Run("fails if the other node never connects", func(t *testing.T) {
		for rank, want := range []string{"check_connect: no connection from 127.0.0.1", "check_connect: cannot connect to 127.0.0.1:"} {
			order := l.order("pair")
			order.Rank = rank
			order.World = 2
			order.Peers = []string{"127.0.0.1", "127.0.0.1"}
			l.expectEnding(t, order, want, shortTimeoutFault)
		}
	})
	t.Run("stops when cancelled", func(t *testing.T) {
		must(os.Create(filepath.Join(l.dir, "hang."+nodeName))).Close()
		if got, _ := l.run(t, l.order("node"), "compute"); !strings.HasPrefix(got, runner.ClassCancelled) {
			t.Error(got)
		}
	})
	t.Run("rejects invalid params", func(t *testing.T) {
		l.expectEnding(t, l.order("pair"), "check_template")
		l.expectEnding(t, l.order("other"), "check_template")
	})
}

func TestTraining_Check_RealGPUsNeverUseTheCPU(t *testing.T) {
	t.Parallel()
	l := openLane(t, []string{"GPU-5fd4f087-86f3-5a43-b711-4771313afc50"}, pythontest.Interpreter(t, "torch"), "testdata/faulty.py")
	l.expectEnding(t, l.order("required"), "check_cuda: GPU-5fd4f087")
}
