package keeper

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/driver/keeper/hooks"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/lane"
)

var t0 = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

// runOfMember returns gangd's order to one member of a gang that has 2 members with 4 GPUs each.
func runOfMember(member uint32) *linkpb.Run {
	r := &linkpb.Run{Gang: "sea-1", Attempt: 1, Member: member, FirstRank: 4 * member, World: 8,
		Peers: []string{"a", "a", "a", "a", "b", "b", "b", "b"}}
	if member > 0 {
		r.MasterAddress = "a"
		r.MasterPort = 29500
	}
	return r
}

func fourGPULane(processes string) lane.Config {
	return lane.Config{
		Lane: "l1", Processes: processes, ReadyTimeout: time.Minute,
		GPUs: []lane.GPU{{Index: 0, UUID: "g0"}, {Index: 1, UUID: "g1"}, {Index: 2, UUID: "g2"}, {Index: 3, UUID: "g3"}},
	}
}

// Each process's environment and run message must let torch.distributed's init_process_group connect exactly the
// processes that exist.
func TestRanks_GetAConsistentWorld(t *testing.T) {
	for processes, want := range map[string]string{
		taskconfig.PerGPU: `
			RANK 0/8 LOCAL 0/4 GROUP 0 MASTER a:29500 GPUs g0,g1,g2,g3; run 0/8 of a a a a b b b b
			RANK 1/8 LOCAL 1/4 GROUP 0 MASTER a:29500 GPUs g0,g1,g2,g3; run 1/8 of a a a a b b b b
			RANK 2/8 LOCAL 2/4 GROUP 0 MASTER a:29500 GPUs g0,g1,g2,g3; run 2/8 of a a a a b b b b
			RANK 3/8 LOCAL 3/4 GROUP 0 MASTER a:29500 GPUs g0,g1,g2,g3; run 3/8 of a a a a b b b b
			RANK 4/8 LOCAL 0/4 GROUP 1 MASTER a:29500 GPUs g0,g1,g2,g3; run 4/8 of a a a a b b b b
			RANK 5/8 LOCAL 1/4 GROUP 1 MASTER a:29500 GPUs g0,g1,g2,g3; run 5/8 of a a a a b b b b
			RANK 6/8 LOCAL 2/4 GROUP 1 MASTER a:29500 GPUs g0,g1,g2,g3; run 6/8 of a a a a b b b b
			RANK 7/8 LOCAL 3/4 GROUP 1 MASTER a:29500 GPUs g0,g1,g2,g3; run 7/8 of a a a a b b b b`,
		taskconfig.PerNode: `
			RANK 0/2 LOCAL 0/1 GROUP 0 MASTER a:29500 GPUs g0,g1,g2,g3; run 0/2 of a b
			RANK 1/2 LOCAL 0/1 GROUP 1 MASTER a:29500 GPUs g0,g1,g2,g3; run 1/2 of a b`,
	} {
		c := fourGPULane(processes)
		chain := launch.NewChain("", c, nil, hclog.NewNullLogger(), fixedMasterHook{})
		var got strings.Builder
		for member := range uint32(2) {
			config, err := chain.PrepareRun(t.Context(), machine.Dispatch{Run: dispatchedRun(t, c, runOfMember(member))})
			if err != nil {
				t.Fatal(err)
			}
			for local := range c.Ranks() {
				command, err := config.Rank(local)
				if err != nil {
					t.Fatal(err)
				}
				env := make(map[string]string)
				for _, variable := range command.Env {
					name, value, _ := strings.Cut(variable, "=")
					env[name] = value
				}
				order := config.Order(local)
				if _, err := runner.Encode(order); err != nil {
					t.Errorf("processes = %q: %v", processes, err)
				}
				fmt.Fprintf(&got, "\n\t\t\tRANK %s/%s LOCAL %s/%s GROUP %s MASTER %s:%s GPUs %s; run %d/%d of %s",
					env["RANK"], env["WORLD_SIZE"], env["LOCAL_RANK"], env["LOCAL_WORLD_SIZE"], env["GROUP_RANK"],
					env["MASTER_ADDR"], env["MASTER_PORT"], env["CUDA_VISIBLE_DEVICES"],
					order.Rank, order.World, strings.Join(order.Peers, " "))
			}
		}
		if got.String() != want {
			t.Errorf("processes = %q: got%s\nwant%s", processes, got.String(), want)
		}
	}
}

// dispatchedRun returns the run that a ready lane dispatches to its ranks for an order.
func dispatchedRun(t *testing.T, c lane.Config, order *linkpb.Run) *linkpb.Run {
	t.Helper()
	m := machine.New(c, t0)
	m.Apply(t0, machine.Ordered{Order: &linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Admitted{Admitted: &linkpb.Admitted{OpenedFor: order}}}})
	for local := range c.Ranks() {
		m.Apply(t0, machine.RankMessage{Local: local, Message: runner.Ready{}})
	}
	return m.Apply(t0, machine.Ordered{Order: &linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Run{Run: order}}})[0].(machine.Dispatch).Run
}

// fixedMasterHook is a hook that sets a constant master address and port.
type fixedMasterHook struct{ launch.RunOnly }

func (fixedMasterHook) PrepareRun(_ context.Context, d *launch.RunDraft) error {
	d.MasterAddress = "a"
	d.MasterPort = 29500
	return nil
}

func TestLoadTogether_RunnersStartWithTheirRanks(t *testing.T) {
	c := fourGPULane(taskconfig.PerGPU)
	c.LoadTogether = true
	chain := launch.NewChain("", c, nil, hclog.NewNullLogger(), hooks.Rendezvous{})
	config, err := chain.PrepareLane(t.Context(), machine.Prepare{For: runOfMember(1)})
	if err != nil {
		t.Fatal(err)
	}
	command, err := config.Rank(2)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"RANK=6", "WORLD_SIZE=8", "GROUP_RANK=1", "GROUP_WORLD_SIZE=2", "MASTER_ADDR=a", "MASTER_PORT=29500"} {
		if !slices.Contains(command.Env, want) {
			t.Errorf("%s is missing from %v", want, command.Env)
		}
	}
	if _, err := chain.PrepareLane(t.Context(), machine.Prepare{For: runOfMember(0)}); !errors.Is(err, machine.ErrInput) {
		t.Errorf("without a rendezvous: got %v, want ErrInput", err)
	}
}
