package nomad

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/gang"
)

// laneEvents returns sample lines of Nomad's event stream: a node registers, a template is registered, a lane fails,
// is blocked and is stopped, and the node deregisters.
func laneEvents() string {
	lane := gang.LaneJobID("wan", "6a8f1d9e", "0lane") + childMark + "1700000000-01234567"
	event := func(index int, topic, kind, key, payload string) string {
		return fmt.Sprintf(`{"Index":%d,"Events":[{"Topic":%q,"Type":%q,"Key":"k","FilterKeys":[%q],"Index":%d,"Payload":%s}]}`+"\n", index, topic, kind, key, index, compactJSON(payload))
	}
	return event(1, topicNode, "NodeRegistration", "", recordedNode) + "{}\n" +
		event(2, topicJob, "JobRegistered", "wan", `{"Job":{"ID":"wan","ParameterizedJob":{},"JobModifyIndex":2}}`) +
		event(3, topicAllocation, "AllocationUpdated", lane, fmt.Sprintf(`{"Allocation":{"ID":"a","JobID":%q,"NodeID":"n1","ClientStatus":"failed","DesiredStatus":"run",
			"TaskStates":{"member":{"Failed":true,"Events":[{"Type":"Driver Failure","DisplayMessage":"rpc error: code = Unknown desc = no","FailsTask":true}]}},"CreateIndex":3}}`, lane)) +
		event(4, topicEvaluation, "EvaluationUpdated", lane, fmt.Sprintf(`{"Evaluation":{"JobID":%q,"TriggeredBy":"job-register","Status":"blocked",
			"FailedTGAllocs":{"member":{"NodesEvaluated":2,"NodesInPool":3,"ConstraintFiltered":{"${node.unique.id} = n1":1},"DimensionExhausted":{"devices":1},"QuotaExhausted":["q"]}}}}`, lane)) +
		event(5, topicEvaluation, "JobDeregistered", lane, fmt.Sprintf(`{"Evaluation":{"JobID":%q,"TriggeredBy":%q,"Status":"complete"}}`, lane, triggerDeregister)) +
		event(6, topicNode, typeNodeDeregistration, "", recordedNode)
}

func compactJSON(payload string) string {
	var line bytes.Buffer
	if err := json.Compact(&line, []byte(payload)); err != nil {
		panic(err)
	}
	return line.String()
}

// Any line of the event stream yields a valid event, no event or an error, and the totals of foreign usage stay consistent.
func FuzzEvents(f *testing.F) {
	foreign := ""
	for i, status := range []string{"pending", "running", "complete"} {
		foreign += fmt.Sprintf(`{"Index":%d,"Events":[{"Topic":"Allocation","Index":%d,"Payload":%s}]}`+"\n", i+7, i+7, compactJSON(fmt.Sprintf(recordedAllocation, status)))
	}
	f.Add([]byte(laneEvents()), []byte(foreign))
	f.Add([]byte(strings.NewReplacer(`{"Failed":true`, `null,"x":{"Failed":true`, `{"NodesEvaluated"`, `null,"x":{"NodesEvaluated"`).Replace(laneEvents())),
		[]byte(strings.ReplaceAll(foreign, `{"Cpu":{"CpuShares":900`, `null,"x":{"Cpu":{"CpuShares":9000000000`)))
	f.Fuzz(func(t *testing.T, own, foreign []byte) {
		tr := &translator{nodes: make(map[string]uint64), withGPUs: make(map[string]Node), others: newForeignUsage("default")}
		for _, of := range []struct {
			lines     []byte
			translate func(rawEvent) Event
		}{{own, tr.translate}, {foreign, tr.foreignEvent}} {
			for _, raw := range parseStream(of.lines) {
				checkEvent(t, of.translate(raw))
			}
		}
		checkForeignUsage(t, tr.others)
	})
}

// parseStream returns the events in lines, up to the first invalid line.
func parseStream(lines []byte) (all []rawEvent) {
	for line := range bytes.Lines(lines) {
		s := &stream{own: make(chan batch, 1), all: make(chan batch, 1)}
		if s.handleLine(line) != nil {
			return all
		}
		select {
		case b := <-s.all:
			all = append(all, b.Events...)
		default:
		}
	}
	return all
}

func checkEvent(t *testing.T, e Event) {
	named := true
	switch e := e.(type) {
	case AllocationChanged:
		named = e.Lane != "" && e.Job != ""
	case LaneBlocked:
		named = e.Lane != "" && e.Reason != ""
	case LaneGone:
		named = e.Lane != ""
	}
	if !named {
		t.Errorf("it is not said which lane it is of, or why: %+v", e)
	}
}

func checkForeignUsage(t *testing.T, c *foreignUsage) {
	held := make(map[*nodeUsage]nodeUsage)
	for _, s := range c.allocations {
		sum := held[s.node]
		sum.allocations = sum.allocations + 1
		sum.cpuMHz = sum.cpuMHz + int(s.cpuMHz)
		sum.memoryMiB = sum.memoryMiB + int(s.memoryMiB)
		held[s.node] = sum
	}
	for id, h := range c.nodes {
		if sum := held[h]; sum.allocations != h.allocations || sum.cpuMHz != h.cpuMHz || sum.memoryMiB != h.memoryMiB {
			t.Errorf("of node %q is held %+v, and its allocations hold %+v", id, *h, sum)
		}
	}
	if len(held) != len(c.nodes) {
		t.Errorf("allocations are on %d nodes, and %d are known", len(held), len(c.nodes))
	}
}

// Any job is either a valid template, or is rejected with errors that name a location. A valid template yields a
// pinned parent that survives JSON encoding and whose ID identifies the lane.
func FuzzTemplate(f *testing.F) {
	plain := gangTemplate()
	busy := gangTemplate()
	busy.Meta = map[string]string{MetaEstimate: "5m"}
	busy.TaskGroups[0].Tasks[0].Config = map[string]any{"command": "sh", "args": []any{"-c", 5, true}, "env": []any{map[string]any{"A": "${NOMAD_DC}"}},
		"launcher": []any{"env"}, "processes": "node", "protocol": "none", "kill_grace": "1m", "ready_timeout": "5m"}
	busy.TaskGroups[0].Tasks[0].Resources = &api.Resources{CPU: new(500), Cores: new(2), MemoryMB: new(1024)}
	for _, job := range []*api.Job{plain, busy} {
		if err := checkTemplate(job, Driver); err != nil {
			f.Fatal(err)
		}
		text, err := json.Marshal(job)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(text)
	}
	f.Add([]byte(`{"TaskGroups": [null, {"Tasks": [null]}]}`))
	order := LaneRequest{Lane: "0lane", Template: "wan", Node: "6a8f1d9e-1c2b", UUIDs: []string{"GPU-0", "GPU-1"}}
	f.Fuzz(func(t *testing.T, text []byte) {
		job := new(api.Job)
		if json.Unmarshal(text, job) != nil {
			return
		}
		if err := checkTemplate(job, Driver); err != nil {
			var templateErr *TemplateError
			if !errors.As(err, &templateErr) || len(templateErr.Errors) == 0 || templateErr.Errors[0].Where == "" || templateErr.Errors[0].Problem == "" {
				t.Errorf("refused without a reason: %#v", err)
			}
			return
		}
		task := job.TaskGroups[0].Tasks[0]
		config := fmt.Sprint(task.Config)
		parent, err := pinned(job, order)
		if err != nil {
			t.Fatal(err)
		}
		if _, lane, ok := LaneOf(value(parent.ID)); !ok || lane != order.Lane || len(task.Resources.Devices) != len(order.UUIDs) || fmt.Sprint(task.Config) != config {
			t.Errorf("the parent %q of lane %q has the devices %+v", value(parent.ID), lane, task.Resources.Devices)
		}
		sent, err := json.Marshal(parent)
		if err != nil {
			t.Fatal(err)
		}
		back := new(api.Job)
		if err := json.Unmarshal(sent, back); err != nil || !reflect.DeepEqual(back.TaskGroups[0].Tasks[0].Config, task.Config) {
			t.Errorf("%v: Nomad is sent %s", err, sent)
		}
	})
}
