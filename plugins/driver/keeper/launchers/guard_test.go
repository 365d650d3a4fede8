package launchers

import (
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/launcher"
)

func TestWhyCannotJoin(t *testing.T) {
	const (
		run = "PET_NNODES=2 PET_RDZV_ENDPOINT=a:1 PYTHONPATH=."
		job = "PET_NNODES=1:2 PET_RDZV_ENDPOINT=a:1 PYTHONPATH=."
	)
	for _, c := range []struct {
		variables, line string
		perGPU          bool
		remedy          string
	}{
		{variables: run, line: "deepspeed a.py", remedy: "$PYTHONPATH"},
		{variables: job, line: "deepspeed --num_gpus 2 a.py", remedy: "$PYTHONPATH"},
		{variables: run + ":/local/" + archiveName, line: "deepspeed a.py"},
		{variables: run + " PET_NNODES=1", line: "deepspeed a.py"},
		{variables: run, line: "deepspeed --no_ssh --hostfile=h a.py"},
		{variables: job, line: "deepspeed --num_nodes 1 a.py"},
		{variables: run, line: "torchrun a.py"},
		{variables: run, line: "torchrun --standalone a.py", remedy: "omit --standalone"},
		{variables: job, line: "torchrun --standalone --nnodes=1 a.py"},
		{variables: job, line: "torchrun --nnodes=1 a.py", remedy: "add --standalone"},
		{variables: "PYTHONPATH=.", line: "accelerate launch a.py", perGPU: true, remedy: "omit one"},
	} {
		got := whyCannotJoin(launcher.Parse(strings.Fields(c.line)), parseEnv(strings.Fields(c.variables)), c.perGPU)
		if (got == "") != (c.remedy == "") || !strings.Contains(got, c.remedy) {
			t.Errorf("%s %s: got %q, want the remedy %q", c.variables, c.line, got, c.remedy)
		}
	}
}
