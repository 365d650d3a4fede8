package nomad

import (
	"encoding/json"
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/gang"
)

func gangTemplate() *api.Job {
	job := newTemplate("wan", "true")
	job.TaskGroups[0].Tasks[0].Driver = Driver
	return job
}

func TestCheckTemplate(t *testing.T) {
	if err := checkTemplate(gangTemplate(), Driver); err != nil {
		t.Fatalf("a valid template was rejected: %v", err)
	}
	optional := gangTemplate()
	optional.ParameterizedJob = &api.ParameterizedJobConfig{MetaOptional: []string{MetaLane, "x"}}
	optional.TaskGroups[0].Count = nil
	if err := checkTemplate(optional, Driver); err != nil {
		t.Fatalf("a valid template was rejected: %v", err)
	}

	group := func(j *api.Job) *api.TaskGroup { return j.TaskGroups[0] }
	task := func(j *api.Job) *api.Task { return j.TaskGroups[0].Tasks[0] }
	for name, c := range map[string]struct {
		mutate func(*api.Job)
		where  string
	}{
		"a service":            {func(j *api.Job) { j.Type = new("service") }, "job"},
		"a lane's name":        {func(j *api.Job) { j.ID = new("gangd.x") }, "job"},
		"not parameterized":    {func(j *api.Job) { j.ParameterizedJob = nil }, "job"},
		"payload required":     {func(j *api.Job) { j.ParameterizedJob.Payload = "required" }, "job > parameterized"},
		"no lane in the meta":  {func(j *api.Job) { j.ParameterizedJob.MetaRequired = nil }, "job > parameterized"},
		"more meta required":   {func(j *api.Job) { j.ParameterizedJob.MetaRequired = []string{MetaLane, "x"} }, "job > parameterized"},
		"periodic":             {func(j *api.Job) { j.Periodic = new(api.PeriodicConfig) }, "job > periodic"},
		"multiregion":          {func(j *api.Job) { j.Multiregion = &api.Multiregion{Regions: []*api.MultiregionRegion{{}}} }, "job > multiregion"},
		"all of a node":        {func(j *api.Job) { j.Meta = map[string]string{MetaNodeMemoryPercent: "100"} }, "job > meta"},
		"a bad GPU limit":      {func(j *api.Job) { j.Meta = map[string]string{MetaMaxGPUs: "0"} }, "job > meta"},
		"a bad estimate":       {func(j *api.Job) { j.Meta = map[string]string{MetaEstimate: "soon"} }, "job > meta"},
		"two groups":           {func(j *api.Job) { j.TaskGroups = append(j.TaskGroups, group(gangTemplate())) }, "job"},
		"no group":             {func(j *api.Job) { j.TaskGroups = nil }, "job"},
		"count 2":              {func(j *api.Job) { group(j).Count = new(2) }, `group "member"`},
		"no restart block":     {func(j *api.Job) { group(j).RestartPolicy = nil }, `group "member" > restart`},
		"restarts":             {func(j *api.Job) { group(j).RestartPolicy.Attempts = new(1) }, `group "member" > restart`},
		"restart mode":         {func(j *api.Job) { group(j).RestartPolicy.Mode = new("delay") }, `group "member" > restart`},
		"no reschedule block":  {func(j *api.Job) { group(j).ReschedulePolicy = nil }, `group "member" > reschedule`},
		"reschedules":          {func(j *api.Job) { group(j).ReschedulePolicy.Attempts = new(1) }, `group "member" > reschedule`},
		"unlimited reschedule": {func(j *api.Job) { group(j).ReschedulePolicy.Unlimited = new(true) }, `group "member" > reschedule`},
		//lint:ignore SA1019 Nomad before 1.8 has it.
		"disconnect":             {func(j *api.Job) { group(j).MaxClientDisconnect = new(time.Minute) }, `group "member"`},
		"max_run_duration":       {func(j *api.Job) { group(j).MaxRunDuration = new(time.Hour) }, `group "member"`},
		"group scaling":          {func(j *api.Job) { group(j).Scaling = new(api.ScalingPolicy) }, `group "member" > scaling`},
		"task scaling":           {func(j *api.Job) { task(j).ScalingPolicies = []*api.ScalingPolicy{{}} }, `group "member" > task "member" > scaling`},
		"a schedule":             {func(j *api.Job) { task(j).Schedule = new(api.TaskSchedule) }, `group "member" > task "member" > schedule`},
		"two tasks":              {func(j *api.Job) { group(j).Tasks = append(group(j).Tasks, task(gangTemplate())) }, `group "member"`},
		"another driver":         {func(j *api.Job) { task(j).Driver = "docker" }, `group "member" > task "member"`},
		"a sidecar":              {func(j *api.Job) { task(j).Lifecycle = new(api.TaskLifecycle) }, `group "member" > task "member" > lifecycle`},
		"task restarts":          {func(j *api.Job) { task(j).RestartPolicy = &api.RestartPolicy{Attempts: new(3)} }, `group "member" > task "member" > restart`},
		"dispatch payload":       {func(j *api.Job) { task(j).DispatchPayload = new(api.DispatchPayloadConfig) }, `group "member" > task "member" > dispatch_payload`},
		"no command":             {func(j *api.Job) { task(j).Config = nil }, `group "member" > task "member" > config`},
		"a misspelled attribute": {func(j *api.Job) { task(j).Config["comand"] = "sh" }, `group "member" > task "member" > config`},
		"a bad duration":         {func(j *api.Job) { task(j).Config["ready_timeout"] = "soon" }, `group "member" > task "member" > config`},
		"a device block":         {func(j *api.Job) { task(j).Resources.Devices = []*api.RequestedDevice{{Name: "nvidia/gpu"}} }, `group "member" > task "member" > resources > device`},
		"user combined with run_as": {func(j *api.Job) {
			task(j).Config["run_as"] = "service"
			task(j).User = "nobody"
		}, `group "member" > task "member"`},
		"allow_overrides with the service user": {func(j *api.Job) {
			task(j).Config["run_as"] = "service"
			task(j).Config["allow_overrides"] = []any{"args"}
		}, `group "member" > task "member" > config`},
		"a source that tenants can write": {func(j *api.Job) {
			task(j).Config["run_as"] = "tenant"
			task(j).Templates = []*api.Template{{SourcePath: new("local/config.tpl")}}
		}, `group "member" > task "member" > template`},
	} {
		job := gangTemplate()
		c.mutate(job)
		var templateErr *TemplateError
		if err := checkTemplate(job, Driver); !errors.As(err, &templateErr) {
			t.Errorf("%s: got %v, want a TemplateError", name, err)
		} else if len(templateErr.Errors) != 1 || templateErr.Errors[0].Where != c.where {
			t.Errorf("%s: got errors %q, want one at the changed block", name, templateErr.Errors)
		}
	}

	// All validation errors are reported together.
	job := gangTemplate()
	job.Type = new("system")
	task(job).Driver = "exec"
	group(job).Count = new(8)
	var templateErr *TemplateError
	if err := checkTemplate(job, Driver); !errors.As(err, &templateErr) || len(templateErr.Errors) != 3 || !strings.Contains(err.Error(), "\"wan\"") {
		t.Errorf("got %v, want three errors and the template's name", err)
	}

	// An error in a setting that a task inherits from its group is reported only once.
	job = gangTemplate()
	group(job).RestartPolicy.Attempts = new(3)
	policy := *group(job).RestartPolicy
	task(job).RestartPolicy = &policy
	if err := checkTemplate(job, Driver); !errors.As(err, &templateErr) || len(templateErr.Errors) != 1 {
		t.Errorf("inherited restart policy: got %v, want one error", err)
	}
}

func TestLaneOf_InvertsLaneJobID(t *testing.T) {
	const id = gang.LaneID("0123456789abcdef")
	for _, template := range []string{"wan", "video/wan.v2", "a/dispatch-b"} {
		parent := gang.LaneJobID(template, "4cf8a1b2-77aa", id)
		if !strings.Contains(parent, ".4cf8a1b2.") {
			t.Errorf("parent %q does not name the node", parent)
		}
		for _, job := range []string{parent, parent + "/dispatch-1690000000-89abcdef"} {
			if p, l, ok := LaneOf(job); p != parent || l != id || !ok {
				t.Errorf("LaneOf(%q) = %q, %q, %v", job, p, l, ok)
			}
		}
	}
	for _, job := range []string{"wan", "wan/dispatch-1-2", "gangd.", "gangd.x", "gangd.x.", "gangdx.a.b.c"} {
		if p, l, ok := LaneOf(job); ok {
			t.Errorf("LaneOf(%q) = %q, %q, want no lane", job, p, l)
		}
	}
}

func TestEvaluationReason_IncludesNodeCounts(t *testing.T) {
	for want, e := range map[string]evaluationWire{
		`Nomad cannot place it: 4 nodes evaluated, 3 filtered by constraint "${node.unique.id} = x", 1 exhausted (devices: no devices match request)`: {
			FailedTGAllocs: map[string]metricWire{"member": {
				NodesEvaluated: 4, NodesInPool: 4,
				ConstraintFiltered: map[string]int{"${node.unique.id} = x": 3},
				DimensionExhausted: map[string]int{"devices: no devices match request": 1},
			}},
		},
		"Nomad cannot place it: no node is in the template's node pool and datacenters": {FailedTGAllocs: map[string]metricWire{"member": {}}},
		"Nomad cannot place it: none of the 2 nodes in the pool is ready and eligible":  {FailedTGAllocs: map[string]metricWire{"member": {NodesInPool: 2}}},
		"Nomad cannot place it: maximum attempts reached (5)":                           {Status: evaluationFailed, StatusDescription: "maximum attempts reached (5)"},
		"Nomad cannot place it: 1 nodes evaluated, 1 filtered by class \"a\", quota q exhausted": {
			FailedTGAllocs: map[string]metricWire{"m": {NodesEvaluated: 1, ClassFiltered: map[string]int{"a": 1}, QuotaExhausted: []string{"q"}}},
		},
	} {
		if got := e.reason(); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

// Task events as Nomad 1.6 and a driver report them.
var (
	eventReceived      = taskEvent{Type: api.TaskReceived, DisplayMessage: "Task received by client"}
	eventSetup         = taskEvent{Type: api.TaskSetup, DisplayMessage: "Building Task Directory"}
	eventStarted       = taskEvent{Type: api.TaskStarted, DisplayMessage: "Task started by client"}
	eventTerminated    = taskEvent{Type: api.TaskTerminated, DisplayMessage: "Exit Code: 137, Signal: 9"}
	eventNotRestarting = taskEvent{Type: api.TaskNotRestarting, DisplayMessage: "Policy allows no restarts", FailsTask: true}
	eventKilling       = taskEvent{Type: api.TaskKilling, DisplayMessage: "Sent interrupt. Waiting 5s before force killing"}
	eventKilled        = taskEvent{Type: api.TaskKilled, DisplayMessage: "Task successfully killed"}
)

func TestAllocationMessage_ReportsTheCause(t *testing.T) {
	for want, events := range map[string][]taskEvent{
		`Failed Validation: 2 errors occurred: * failed to parse config: * No argument or block type is named "comand". Did you mean "command"?`: {eventReceived, eventSetup,
			{Type: api.TaskFailedValidation, DisplayMessage: "2 errors occurred:\n\t* failed to parse config:\n\t* No argument or block type is named \"comand\". Did you mean \"command\"?\n\n"}, eventNotRestarting},
		"Driver Failure: " + strings.Repeat("x", 303) + "…":            {{Type: api.TaskDriverFailure, DisplayMessage: strings.Repeat("x", 303) + "€uro"}},
		`Driver Failure: config.command: "python9" is neither in PATH`: {eventReceived, eventSetup, {Type: api.TaskDriverFailure, DisplayMessage: `rpc error: code = Unknown desc = config.command: "python9" is neither in PATH`}, eventNotRestarting, eventKilling, eventKilled},
		"Setup Failure: failed to setup alloc":                         {eventReceived, {Type: api.TaskSetupFailure, DisplayMessage: "failed to setup alloc", FailsTask: true}, eventKilling, eventKilled},
		"Failed Artifact Download: 404":                                {eventReceived, eventSetup, {Type: api.TaskArtifactDownloadFailed, DisplayMessage: "404"}, eventNotRestarting},
		"Task hook failed: template: no such file":                     {eventReceived, eventSetup, {Type: taskHookFailed, DisplayMessage: "template: no such file"}, eventNotRestarting},
		"Killing: Template failed: missing key":                        {eventReceived, eventSetup, {Type: api.TaskKilling, DisplayMessage: "Template failed: missing key", FailsTask: true}, eventKilled},
		`Terminated: Exit Code: 1, Exit Message: "rank 0 failed"`:      {eventReceived, eventStarted, {Type: "Driver", DisplayMessage: "Admitted by gangd"}, {Type: api.TaskTerminated, Message: "rank 0 failed", DisplayMessage: `Exit Code: 1, Exit Message: "rank 0 failed"`}, eventNotRestarting},
		"Driver: Lane 01 closed: not admitted":                         {eventReceived, eventStarted, {Type: "Driver", DisplayMessage: "Lane 01 closed: not admitted"}, eventTerminated, eventNotRestarting},
		"Terminated: Exit Code: 137, Signal: 9":                        {eventReceived, eventSetup, eventStarted, eventTerminated, eventNotRestarting},
		"Started: Task started by client":                              {eventReceived, eventSetup, eventStarted},
	} {
		w := allocationWire{TaskStates: map[string]taskWire{"m": {Events: events}}}
		if got := w.message(); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
	lost := allocationWire{foreignWire: foreignWire{ClientStatus: ClientLost}, ClientDescription: "alloc is lost", TaskStates: map[string]taskWire{"m": {Events: []taskEvent{eventStarted}}}}
	stopped := allocationWire{DesiredDescription: "job stopped"}
	preempted := allocationWire{
		DesiredDescription: "Preempted by alloc ID 1f2e", PreemptedByAllocation: "1f2e",
		TaskStates: map[string]taskWire{"m": {Events: []taskEvent{eventKilling}}},
	}
	if want := "preempted by Nomad for allocation 1f2e of a higher-priority job"; preempted.message() != want {
		t.Errorf("message of a preempted allocation = %q, want %q", preempted.message(), want)
	}
	if lost.message() != "alloc is lost" || stopped.message() != "job stopped" {
		t.Errorf("got %q for a lost allocation and %q for a stopped one, want the servers' descriptions", lost.message(), stopped.message())
	}
}

// On nodes that also run ordinary GPU jobs, another plugin lists the same GPUs. Lanes cannot be pinned to that
// plugin's devices.
func TestNode_IgnoresDevicesOfOtherPlugins(t *testing.T) {
	var wire nodeWire
	if err := json.Unmarshal([]byte(`{"NodeResources": {"Devices": [
		{"Vendor": "gangd", "Type": "gpu", "Name": "GPU-a", "Instances": [{"ID": "GPU-a", "Healthy": true}]},
		{"Vendor": "nvidia", "Type": "gpu", "Name": "H100", "Instances": [{"ID": "GPU-a", "Healthy": false}]}
	]}}`), &wire); err != nil {
		t.Fatal(err)
	}
	if d := wire.node().Devices; len(d) != 1 || d[0].ID != "GPU-a" || !d[0].Healthy {
		t.Errorf("got devices %+v, want only the healthy GPU of gangd's plugin", d)
	}
}

func TestLaneRequest_Validate(t *testing.T) {
	good := LaneRequest{Lane: "l", Template: "t", Node: "n", UUIDs: []string{"a", "b"}}
	if err := good.validate(); err != nil {
		t.Fatal(err)
	}
	for name, mutate := range map[string]func(*LaneRequest){
		"no lane":       func(o *LaneRequest) { o.Lane = "" },
		"lane with dot": func(o *LaneRequest) { o.Lane = "a.b" },
		"no node":       func(o *LaneRequest) { o.Node = "" },
		"no GPU":        func(o *LaneRequest) { o.UUIDs = nil },
		"duplicate GPU": func(o *LaneRequest) { o.UUIDs = []string{"a", "b", "a"} },
		"empty GPU":     func(o *LaneRequest) { o.UUIDs = []string{"a", ""} },
	} {
		o := good
		mutate(&o)
		if o.validate() == nil {
			t.Errorf("%s: the request was accepted, want an error", name)
		}
	}
}

func TestPinTemplate_PinsNodeAndGPUs(t *testing.T) {
	job := gangTemplate()
	job.JobModifyIndex = new(uint64(42))
	job.Version = new(uint64(3))
	job.Status = new("running")
	job.Constraints = []*api.Constraint{api.NewConstraint("${attr.cpu.arch}", "=", "amd64")}
	job.Priority = new(90)
	p, err := pinTemplate(job, LaneRequest{Lane: "0l", Template: "wan", Node: "4cf8a1b2-77", UUIDs: []string{"GPU-a", "GPU-b"}})
	if err != nil {
		t.Fatal(err)
	}
	if *p.Priority != lanePriority {
		t.Errorf("priority = %d, want lanePriority", *p.Priority)
	}
	group := p.TaskGroups[0]
	var devices []string
	for _, d := range group.Tasks[0].Resources.Devices {
		devices = append(devices, d.Name)
	}
	if *p.ID != "gangd.wan.4cf8a1b2.0l" || !reflect.DeepEqual(devices, []string{"gangd/gpu/GPU-a", "gangd/gpu/GPU-b"}) {
		t.Errorf("got parent %s with devices %v, want the lane's job ID and both GPUs", *p.ID, devices)
	}
	if c := p.Constraints; len(c) != 2 || *c[0] != *api.NewConstraint("${node.unique.id}", "=", "4cf8a1b2-77") || c[1].RTarget != "amd64" {
		t.Errorf("constraints %+v, want the pin and then the template's", c)
	}
	if p.Meta[metaVersion] != "42" || p.JobModifyIndex != nil || p.Version != nil || p.Status != nil {
		t.Errorf("got meta %v and version %v, want template version 42 in the meta and the server's fields cleared", p.Meta, p.Version)
	}
	if got := p.Meta["gangd_disk_mib"]; got != "10" {
		t.Errorf("the driver receives a disk size of %q MiB, want 10", got)
	}
}
