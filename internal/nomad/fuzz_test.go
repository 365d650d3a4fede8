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
	lane := gang.LaneJobID("wan", "6a8f1d9e", "0lane") + childSeparator + "1700000000-01234567"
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
	f.Fuzz(func(t *testing.T, laneLines, foreign []byte) {
		tr := &translator{nodes: make(map[string]uint64), withGPUs: make(map[string]Node), foreign: newForeignUsage("default")}
		for _, source := range []struct {
			lines     []byte
			translate func(rawEvent) Event
		}{{laneLines, tr.translate}, {foreign, tr.foreignEvent}} {
			for _, raw := range parseStream(source.lines) {
				checkEvent(t, source.translate(raw))
			}
		}
		checkForeignUsage(t, tr.foreign)
	})
}

// parseStream returns the events in lines, up to the first invalid line.
func parseStream(lines []byte) (all []rawEvent) {
	for line := range bytes.Lines(lines) {
		s := &stream{ownEvents: make(chan batch, 1), allEvents: make(chan batch, 1)}
		if s.handleLine(line) != nil {
			return all
		}
		select {
		case b := <-s.allEvents:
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
		t.Errorf("the event lacks its lane, job or reason: %+v", e)
	}
}

func checkForeignUsage(t *testing.T, u *foreignUsage) {
	sums := make(map[*nodeUsage]nodeUsage)
	for _, usage := range u.allocations {
		sum := sums[usage.node]
		sum.allocations++
		sum.cpuMHz += int(usage.cpuMHz)
		sum.memoryMiB += int(usage.memoryMiB)
		sums[usage.node] = sum
	}
	for id, total := range u.nodes {
		if sum := sums[total]; sum.allocations != total.allocations || sum.cpuMHz != total.cpuMHz || sum.memoryMiB != total.memoryMiB {
			t.Errorf("node %q has usage %+v, but its allocations sum to %+v", id, *total, sum)
		}
	}
	if len(sums) != len(u.nodes) {
		t.Errorf("allocations are on %d nodes, but %d nodes are tracked", len(sums), len(u.nodes))
	}
}

// Any job is either a valid template, or is rejected with errors that name a location. A valid template yields a
// pinned parent that survives JSON encoding and whose ID identifies the lane.
func FuzzTemplate(f *testing.F) {
	plain := gangTemplate()
	complexJob := gangTemplate()
	complexJob.Meta = map[string]string{MetaEstimate: "5m"}
	complexJob.TaskGroups[0].Tasks[0].Config = map[string]any{"command": "sh", "args": []any{"-c", 5, true}, "env": []any{map[string]any{"A": "${NOMAD_DC}"}},
		"launcher": []any{"env"}, "processes": "node", "protocol": "none", "kill_grace": "1m", "ready_timeout": "5m"}
	complexJob.TaskGroups[0].Tasks[0].Resources = &api.Resources{CPU: new(500), Cores: new(2), MemoryMB: new(1024)}
	for _, job := range []*api.Job{plain, complexJob} {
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
	req := LaneRequest{Lane: "0lane", Template: "wan", Node: "6a8f1d9e-1c2b", UUIDs: []string{"GPU-0", "GPU-1"}}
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
		parent, err := pinTemplate(job, req)
		if err != nil {
			t.Fatal(err)
		}
		if _, lane, ok := LaneOf(value(parent.ID)); !ok || lane != req.Lane || len(task.Resources.Devices) != len(req.UUIDs) || fmt.Sprint(task.Config) != config {
			t.Errorf("the parent %q of lane %q has the devices %+v; want the requested lane and GPUs, and an unchanged config", value(parent.ID), lane, task.Resources.Devices)
		}
		sent, err := json.Marshal(parent)
		if err != nil {
			t.Fatal(err)
		}
		back := new(api.Job)
		if err := json.Unmarshal(sent, back); err != nil || !reflect.DeepEqual(back.TaskGroups[0].Tasks[0].Config, task.Config) {
			t.Errorf("the task's config does not survive JSON encoding (error %v): %s", err, sent)
		}
	})
}
