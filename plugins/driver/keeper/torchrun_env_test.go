package keeper

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/lane"
)

// torchrunCase describes member 0 of a gang with protocol "none". By default it is the only member, and one process
// has all four of its GPUs.
type torchrunCase struct {
	overrides gang.Overrides
	change    func(*lane.Config, *linkpb.Run)
	// want lists NAME=VALUE for variables that the program has, and -NAME for those that it lacks.
	want string
}

func TestRank_TorchrunVariables(t *testing.T) {
	const (
		worker    = "LOCAL_RANK=0 LOCAL_WORLD_SIZE=1 RANK=0 WORLD_SIZE=1 TORCHELASTIC_RUN_ID=sea-1 "
		notWorker = "-LOCAL_RANK -LOCAL_WORLD_SIZE -ROLE_RANK -TORCHELASTIC_RUN_ID -TORCHELASTIC_USE_AGENT_STORE " +
			"NODE_RANK=0 GROUP_RANK=0 MASTER_ADDR=a MASTER_PORT=29500 "
		alone = "-RANK -WORLD_SIZE GROUP_WORLD_SIZE=1 "
	)
	job := gang.Overrides{Jobspec: &gang.Jobspec{OmitWorkerEnv: true}}
	edits := gang.Overrides{Env: map[string]string{
		"LOCAL_RANK": "", "TORCHELASTIC_MAX_RESTARTS": "", "WORLD_SIZE": "${gangd.GANGD_GPUS}", "MASTER_PORT": "1",
		"WAS": "${gangd.LOCAL_RANK}/${gangd.MASTER_PORT}", "EMPTY": "",
	}}
	const edited = "-LOCAL_RANK -TORCHELASTIC_MAX_RESTARTS WORLD_SIZE=4 MASTER_PORT=1 WAS=0/29500 EMPTY= RANK=0"
	removeInTemplate := func(c *lane.Config, _ *linkpb.Run) { c.Env["LOCAL_RANK"] = "" }

	for name, c := range map[string]torchrunCase{
		"a registered template": {want: worker},
		"a job":                 {overrides: job, want: notWorker + alone + "-PET_NPROC_PER_NODE"},
		"gangd run":             {overrides: gang.Overrides{SpawnsWorkers: true}, want: notWorker + alone + "PET_NPROC_PER_NODE=4 PET_NNODES=1"},
		"a job with two members": {job, func(_ *lane.Config, run *linkpb.Run) { run.World = 2 },
			notWorker + "-RANK -WORLD_SIZE GROUP_WORLD_SIZE=2"},
		"a job stored by release 0.4": {overrides: gang.Overrides{Jobspec: new(gang.Jobspec)}, want: worker},
		"gangd run with its own options": {
			overrides: gang.Overrides{SpawnsWorkers: true, Env: map[string]string{"PET_NNODES": "", "MASTER_PORT": "1"}},
			want:      "-PET_NNODES PET_MASTER_PORT=1"},
		"a job with one GPU": {job, func(c *lane.Config, _ *linkpb.Run) { c.GPUs = c.GPUs[:1] }, worker},
		"a job with a process for each GPU": {job, func(c *lane.Config, run *linkpb.Run) {
			c.Processes = taskconfig.PerGPU
			run.World = 4
		}, "LOCAL_RANK=0 LOCAL_WORLD_SIZE=4 RANK=0 WORLD_SIZE=4 TORCHELASTIC_RUN_ID=sea-1"},
		"a job that sets gangd's value": {
			overrides: gang.Overrides{Jobspec: &gang.Jobspec{OmitWorkerEnv: true, KeepEnv: []string{"LOCAL_RANK"}}}, want: "LOCAL_RANK=0 -RANK"},
		"a job that refers to omitted variables": {
			overrides: gang.Overrides{Jobspec: job.Jobspec, Env: map[string]string{"PET_NNODES": "${gangd.WORLD_SIZE}", "RANK": "${gangd.RANK}"}},
			want:      "PET_NNODES=1 RANK=0 -WORLD_SIZE"},
		"a gang's env": {overrides: edits, want: edited},
		"a gang's env behind a launcher": {edits, func(c *lane.Config, _ *linkpb.Run) {
			// The launcher fails unless it has gangd's values.
			c.Args = []string{"-c", `[ "$LOCAL_RANK $MASTER_PORT" = "0 29500" ] && exec "$@"`, "launcher", c.Command}
			c.Command = "/bin/sh"
			c.LauncherLen = 4
		}, edited},
		"a template removes a variable":                        {change: removeInTemplate, want: "-LOCAL_RANK RANK=0"},
		"a gang restores a variable that the template removes": {gang.Overrides{Env: map[string]string{"LOCAL_RANK": "2"}}, removeInTemplate, "LOCAL_RANK=2"},
	} {
		t.Run(name, func(t *testing.T) {
			printed := "\n" + c.printEnv(t)
			for variable := range strings.FieldsSeq(c.want) {
				name, absent := strings.CutPrefix(variable, "-")
				if absent && strings.Contains(printed, "\n"+name+"=") || !absent && !strings.Contains(printed, "\n"+variable+"\n") {
					t.Errorf("want %s in:%s", variable, printed)
				}
			}
		})
	}
}

// printEnv runs the first rank, whose program is env.
func (c torchrunCase) printEnv(t *testing.T) string {
	cfg := fourGPULane(taskconfig.PerNode)
	cfg.Protocol = taskconfig.ProtocolNone
	cfg.Command = "/usr/bin/env"
	cfg.Env = make(map[string]string)
	cfg.TaskDir = t.TempDir()
	if err := os.Mkdir(filepath.Join(cfg.TaskDir, "local"), 0o755); err != nil {
		t.Fatal(err)
	}
	run := &linkpb.Run{Gang: "sea-1", Attempt: 1, World: 1}
	if c.change != nil {
		c.change(&cfg, run)
	}
	chain := launch.NewChain("", cfg, nil, hclog.NewNullLogger(), fixedMasterHook{}, fakeOverridesHook{overrides: c.overrides})
	config, err := chain.PrepareRun(t.Context(), machine.Dispatch{Run: run})
	if err != nil {
		t.Fatal(err)
	}
	rank, err := config.Rank(0)
	if err != nil {
		t.Fatal(err)
	}
	prepared, err := sharedSpawner(t).Prepare(rank)
	if err != nil {
		t.Fatal(err)
	}
	output, err := os.Create(filepath.Join(cfg.TaskDir, "output"))
	if err != nil {
		t.Fatal(err)
	}
	defer output.Close()
	child, err := prepared.Start(output, output)
	if err != nil {
		t.Fatal(err)
	}
	<-child.Done()
	printed, err := os.ReadFile(output.Name())
	if err != nil {
		t.Fatal(err)
	}
	return string(printed)
}

// fakeOverridesHook applies a gang's env as hooks.Overrides does. The real hook would need an unprivileged user.
type fakeOverridesHook struct {
	launch.RunOnly
	overrides gang.Overrides
}

func (h fakeOverridesHook) PrepareRun(_ context.Context, d *launch.RunDraft) error {
	d.Overrides = h.overrides
	if d.Lane.Wrapped() {
		d.Program.InnerEnv = h.overrides.Environ()
	} else {
		maps.Copy(d.Program.Env, h.overrides.Env)
	}
	return nil
}
