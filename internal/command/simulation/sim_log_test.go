package simulation

import (
	"bytes"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/commandtest"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/sim"
)

// This covers the line for each kind of fact. TestSim in package command covers the summary.
func TestSimLog(t *testing.T) {
	s := &config.Scenario{Gangs: []config.ScenarioGang{{ID: "a-long-name"}}}
	many := make(sim.Members, 6)
	for i := range many {
		many[i] = gang.Member{Node: "n", GPUs: []int{0, 1, 2, 5}}
	}
	var out bytes.Buffer
	l := newSimLog(&out, s)
	for _, f := range []sim.Fact{
		sim.Submitted{Tenant: "acme", Tier: "production", GPUs: 16},
		sim.Rejected{Reason: "there is no such GPU"},
		sim.Pending{Code: client.WaitVictims, Reason: "2 gangs are to stop"},
		sim.Reserved{Start: sim.Seconds(90 * time.Second)},
		sim.Reserved{Start: sim.Seconds(2 * time.Hour), MovedBy: "overrun"},
		sim.Started{Attempt: 2, GPUs: 24, Members: many, Warm: 3, ResumedFrom: sim.Seconds(1500 * time.Millisecond)},
		sim.Preempting{For: "urgent", Mode: scheduler.Graceful},
		sim.CalledOff{},
		sim.Checkpointed{Done: sim.Seconds(61 * time.Second)},
		sim.Resizing{From: 16, To: 8},
		sim.Stopped{Cause: scheduler.Preempted, Lost: 12.5},
		sim.Finished{Outcome: sim.Failed},
	} {
		if err := l.printRecord(sim.Record{At: 3661500 * time.Millisecond, Gang: "a-long-name", Fact: f}); err != nil {
			t.Fatal(err)
		}
	}
	commandtest.CompareGolden(t, "sim-log", out.String())
}
