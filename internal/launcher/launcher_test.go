package launcher

import (
	"strings"
	"testing"
)

func TestParse(t *testing.T) {
	for line, want := range map[string]struct {
		name       Name
		singleNode string
	}{
		"torchrun train.py": {Torchrun, ""},
		"/opt/venv/bin/python3.12 -u /opt/venv/bin/torchrun --standalone a.py": {Torchrun, "--standalone"},
		"python -m torch.distributed.run --nproc-per-node 2 --nnodes 1 a.py":   {Torchrun, "--nnodes=1"},
		"uv run --with numpy -- torchrun --nnodes=1:1 a.py":                    {Torchrun, "--nnodes=1"},
		"uv run --frozen torchrun a.py":                                        {Torchrun, ""},
		"torchrun --nnodes=1:4 a.py":                                           {Torchrun, ""},
		"torchrun a.py --standalone":                                           {Torchrun, ""},
		"torchrun -m train --nnodes 1":                                         {Torchrun, ""},
		"env A=b deepspeed a.py":                                               {DeepSpeed, ""},
		"python3 -m deepspeed.launcher.runner a.py":                            {DeepSpeed, ""},
		"uv run accelerate launch --num_machines 1 a.py":                       {Accelerate, ""},
		"accelerate env":                                                       {},
		"uv run --with deepspeed a.py":                                         {},
		"uv add deepspeed":                                                     {},
		"pip install deepspeed":                                                {},
		"python -m pip install deepspeed":                                      {},
		"python a.py --strategy deepspeed":                                     {},
		"":                                                                     {},
	} {
		got := Parse(strings.Fields(line))
		if got.Name != want.name || got.SingleNodeOption() != want.singleNode {
			t.Errorf("%q: got %q with %q, want %+v", line, got.Name, got.SingleNodeOption(), want)
		}
	}
}
