package command

import (
	"context"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api"
	"github.com/gangd/gangd/internal/command/internal/commandtest"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// arrayScheduler has an active array, an older one of the same name, and a gang that depends on the active one.
type arrayScheduler struct {
	*fakeScheduler
	changes []string
}

const activeArray, endedArray gang.ID = "draft-k3v9qd2m", "draft-00000000"

func newArrayScheduler() *arrayScheduler {
	sched := &arrayScheduler{fakeScheduler: new(fakeScheduler)}
	add := func(array gang.ID, states ...gang.State) {
		for i, state := range states {
			g := ganginfo.Status{Record: gang.Record{
				ID: array.Element(i), State: state, Tenant: "default", Tier: "production", Template: "ddim", GPUs: 8, Accepted: commandtest.MillisAfter(0),
				Array: &gang.ArrayElement{ID: array, Index: i, Size: len(states), MaxParallel: 1},
			}}
			if state == gang.Failed {
				g.Why = "rank 0 exited with code 1"
			}
			sched.gangs = append(sched.gangs, g)
		}
	}
	add(activeArray, gang.Running, gang.Queued)
	add(endedArray, gang.Succeeded, gang.Failed, gang.Failed)
	dependant := ganginfo.Status{
		Record:       gang.Record{ID: "upscale-00000001", State: gang.Queued, Blocked: true},
		Spec:         &gang.Spec{After: []gang.Dependency{{Gang: string(activeArray), Input: "clips"}}},
		Dependencies: []client.DependencyStatus{{Gang: string(activeArray), Size: 2}},
	}
	dependant.SetWait(&ganginfo.WaitReason{Code: client.WaitDependency, Detail: "waiting for " + string(activeArray)})
	sched.gangs = append(sched.gangs, dependant)
	return sched
}

func (sched *arrayScheduler) Submit(ctx context.Context, _ []gang.Spec) ([]ganginfo.Status, error) {
	return sched.Array(ctx, endedArray, "")
}

func (sched *arrayScheduler) Array(_ context.Context, id gang.ID, _ string) ([]ganginfo.Status, error) {
	found := slices.DeleteFunc(slices.Clone(sched.gangs), func(g ganginfo.Status) bool { return g.Array == nil || g.Array.ID != id })
	if len(found) == 0 {
		return nil, gang.ErrNotFound
	}
	return found, nil
}

func (sched *arrayScheduler) ChangeArray(_ context.Context, id gang.ID, action gang.ArrayAction, _ gang.Actor) error {
	sched.changes = append(sched.changes, string(action)+" "+string(id))
	return nil
}

func TestArrayCommands(t *testing.T) {
	sched := newArrayScheduler()
	agent, err := api.New(api.Options{Scheduler: sched, Arrays: sched, Logs: failedLogs{}, Registry: prometheus.NewRegistry(), Log: hclog.NewNullLogger()})
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(agent.Handler())
	defer server.Close()
	var all strings.Builder
	for _, line := range []string{
		"submit -detach -", "submit -", "status draft", "explain draft-00000000", "explain upscale", "wait draft-00000000",
		"cancel -dry-run draft", "cancel draft-0", "hold draft", "release draft", "cancel draft",
	} {
		s := session{args: strings.Fields(line), address: server.URL, stdin: `{"name": "draft", "template": "ddim", "gpus": 8, "array": "0-2%1"}`}
		code, out, errOut := runCLI(t.Context(), s)
		all.WriteString(transcript(s, code, out, errOut))
	}
	commandtest.CompareGolden(t, "arrays", all.String())
	if want := []string{"hold draft-k3v9qd2m", "release draft-k3v9qd2m", "cancel draft-k3v9qd2m"}; !slices.Equal(sched.changes, want) {
		t.Errorf("the array received the changes %v, want hold, release and cancel", sched.changes)
	}
}
