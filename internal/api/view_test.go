package api

import (
	"encoding/json"
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
)

// omitted lists the stored fields that the API deliberately does not serve, as "package.Type.Field", with the reason.
var omitted = map[string]string{
	"gang.Record.SeenRunning":      "only for the next leader",
	"gang.Record.LostWriters":      "shown in the wait reason",
	"gang.Record.FatalSignals":     "shown in the attempt's reason",
	"gang.Record.SaveSeconds":      "only the scheduler needs it",
	"gang.Record.UploadSeconds":    "only the scheduler needs it",
	"gang.Record.Home":             "only the scheduler needs it",
	"gang.Record.WriteMillis":      "only sets the interval of signals",
	"gang.Record.Local":            "the newest is served as uploading_checkpoint",
	"gang.Record.Unannounced":      "only for the next leader",
	"gang.Attempt.Queued":          "only replays need it",
	"gang.Attempt.Noticed":         "only limits free retries on spot nodes",
	"gang.Saved.Unrequested":       "only shortens the next stop",
	"gang.Derived.DefaultMaxRun":   "only an update needs it",
	"gang.Derived.LearnedEstimate": "only the scheduler needs it",
	"gang.Derived.LoadTogether":    "shown by the template",
	"gang.Derived.LoadCheck":       "shown in the name of the gang",
	"gang.Derived.Suspect":         "served as avoid",
	"gang.Derived.QueueOrder":      "shown as the position",
	"gang.Derived.RunAs":           "only nodes need it",
	"gang.Derived.Profile":         "served as reuse",
	"gang.Spec.Checks":             "shown by the GPUs of its member",
	"gang.Spec.Warmup":             "shown in the name of the gang",

	"gang.Derived.Submission":  "only detects retries",
	"gang.Record.Partial":      "has a route of its own",
	"gang.Record.FailedAtStep": "only resets failures",
	"gang.Record.RootVersion":  "only admission needs it",
	"gang.Record.Rejected":     "shown by the attempts that refused them",
	"gang.Record.Unlisted":     "shown as the reason for waiting",
	"gang.Record.FinalMembers": "replaced by final_checkpoint",
	"gang.Record.Exited":       "shown as the state",
	"gang.Record.Uploading":    "shown as the reason for waiting",
	"gang.Output.Pieces":       "downloads join the pieces",
	"gang.Window.Names":        "resolved to nodes",

	"ganginfo.Status.Elements": "counted in array_counts",
	"ganginfo.Status.Owner":    "served as submitter and user",
	"gang.Record.Avoidance":    "its nodes are served as avoid",

	"ganginfo.Status.Description": "served as command, args, labels and source",

	"gang.Pin.Layered":            "only placement and nodes need it",
	"gang.Pin.Unpacked":           "only placement and nodes need it",
	"gang.Derived.SubordinateIDs": "only placement and nodes need it",

	"gang.Spec.DeadlineMillis": "a property of the video",

	"gang.Times.Restoring":    "only usage reports need it",
	"gang.Times.Restored":     "only usage reports need it",
	"gang.Times.ReleasedGPUs": "only usage reports need it",
	"gang.Times.Released":     "only usage reports need it",
	"gang.Attempt.Restored":   "only usage reports need it",

	"gang.Overrides.SecretEnv": "only the names are served",

	"gang.Record.Redacted":        "only the log reader needs it",
	"gang.Attempt.OmittedMembers": "only the log reader needs it",
	"ganginfo.WaitReason.Moves":   "shown in the reason",
}

// serverSet lists the specification fields that a submission cannot set.
var serverSet = map[string]string{
	"gang.Spec.Version": "set on acceptance",
	"gang.Spec.Checks":  "set by gangd only",
	"gang.Spec.Warmup":  "set by gangd only",
	"gang.Spec.Derived": "set on acceptance",
	"gang.Spec.Inputs":  "set by the video service",
	"gang.Spec.Video":   "set by the video service",

	"gang.Spec.DeadlineMillis": "set by the video service",
}

func TestViews_MapEveryField(t *testing.T) {
	checkView(t, ExplanationView) // includes the status, record and specification
	checkView(t, windowView)
	checkView(t, windowRecord)
	checkView(t, quarantineView)
	checkView(t, tokenView)
}

// checkView sets one field at a time, and expects its value at the same JSON path
// of the view. That also catches two fields that are swapped.
func checkView[From, To any](t *testing.T, view func(From) To) {
	t.Helper()
	var in From
	setEachField(reflect.ValueOf(&in).Elem(), "", func(field string) {
		served := flatJSON(t, view(in))
		for path, want := range flatJSON(t, in) {
			if served[path] != want {
				t.Errorf("%s: %s is served as %v, want %v: map it to a client type, or add it to omitted", field, path, served[path], want)
			}
		}
	})
}

// setEachField calls check once per leaf of v, with only that leaf non-zero.
func setEachField(v reflect.Value, name string, check func(field string)) {
	defer v.SetZero()
	switch {
	case v.Kind() == reflect.Struct:
		for field, value := range v.Fields() {
			if name := v.Type().String() + "." + field.Name; field.IsExported() && omitted[name] == "" {
				setEachField(value, name, check)
			}
		}
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		setEachField(v.Elem(), name, check)
	case v.Kind() == reflect.Slice && v.Type() != reflect.TypeFor[json.RawMessage]():
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		setEachField(v.Index(0), name, check)
	case v.Kind() == reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		elem := reflect.New(v.Type().Elem()).Elem()
		setEachField(elem, name, func(field string) {
			v.SetMapIndex(nonZero(v.Type().Key()), elem)
			check(field)
		})
	default:
		v.Set(nonZero(v.Type()))
		check(name)
	}
}

func nonZero(t reflect.Type) reflect.Value {
	switch t.Kind() {
	case reflect.Bool:
		return reflect.ValueOf(true).Convert(t)
	case reflect.String, reflect.Slice:
		return reflect.ValueOf("7").Convert(t)
	}
	return reflect.ValueOf(7).Convert(t)
}

// flatJSON returns the scalars of a value's JSON encoding by path.
func flatJSON(t *testing.T, value any) map[string]any {
	t.Helper()
	var decoded any
	if err := json.Unmarshal(gang.Encode(value), &decoded); err != nil {
		t.Fatal(err)
	}
	flat := map[string]any{}
	var walk func(path string, v any)
	walk = func(path string, v any) {
		switch v := v.(type) {
		case map[string]any:
			for key, child := range v {
				walk(path+"."+key, child)
			}
		case []any:
			for i, child := range v {
				walk(fmt.Sprintf("%s[%d]", path, i), child)
			}
		default:
			flat[path] = v
		}
	}
	walk("", decoded)
	return flat
}

// fullRequest sets every attribute of a gang.
func fullRequest() client.GangRequest {
	const minute = client.Duration(time.Minute)
	return client.GangRequest{
		Name: "sea", Template: "ddim", Tenant: "acme", Tier: "background", Model: "wan", Reuse: "tenant",
		GPUs: 16, GPUsPerNode: 8, GPU: "H100-80GB", GPUMemory: "60GiB", MembersPerNode: 1, EndWithMemberZero: true,
		RetryProgram: new(false), ExpandVariables: new(false), SpawnsWorkers: true,
		Estimate: minute, MaxRun: 90 * minute, LostAfter: minute, IdleTimeout: minute, InfraRetries: new(5), Preemptible: new(false),
		StartTimeout: minute, StepTimeout: minute, FinishTimeout: minute,
		Elastic:    map[string]client.Duration{"8": 2 * minute, "16": minute},
		Topology:   client.Topology{Require: "spine", Prefer: "leaf", Segment: 2},
		Checkpoint: &client.CheckpointRequest{Every: 10 * minute, Cost: minute, Restore: minute, StallTimeout: minute, Retain: new(minute), ResumeFrom: "sea-3o0im9bc", Marker: "done", Signal: "SIGUSR2", StopSignal: "none", Settle: client.Duration(time.Second), Layout: "merged", Keep: "newest"},
		Params:     map[string]any{"prompt": "a ${literal} boat"},
		Labels:     map[string]string{"project": "search"},
		Nodes:      []string{"gpu-1"},

		Array: "0-3%2", After: []string{"a-3o0im9bc"}, AfterAny: []string{"b-3o0im9bc"}, Inputs: map[string]string{"image": "c-3o0im9bc[i].thumbnail"},

		Command: "python", Args: []string{"a.py"}, Env: map[string]string{"A": "b"}, SecretEnv: map[string]string{"B": "c"},
		Files: map[string]string{"a.py": fmt.Sprintf("sha256:%064d", 0)}, Project: []string{fmt.Sprintf("sha256:%064d", 0)},

		Setup: "pip install .", Source: &client.Source{Commit: fmt.Sprintf("%040d", 0), Branch: "main", Modified: true},

		WorkDir: "/app", Image: "registry.example/train:1", ImageAuth: &client.RegistryAuth{Username: "ci", Password: "secret"},
		CPU: 500, Memory: "1GiB", MemoryMax: "2GiB", Processes: "node", Ports: map[string]int{"tensorboard": 6006},
		Constraints: []client.Constraint{{Attribute: "${meta.rack}", Operator: "=", Value: "r1"}},
		Volumes:     []client.Volume{{Source: "datasets", Destination: "/data", ReadOnly: true, AccessMode: "single-node-reader-only", AttachmentMode: "file-system"}},
		Jobspec: &client.Jobspec{
			Interpolated: true, ShareNodes: true, IndexFromArray: true, KillSignal: "SIGINT", KillTimeoutMillis: 9000, OmitWorkerEnv: true, KeepEnv: []string{"RANK"},
			Chroot: true, User: "acme", Env: map[string]string{"NOMAD_JOB_ID": "sea"}, Files: []client.JobspecFile{{Destination: "local/a"}}, Binds: []client.Volume{{Source: "local/a", Destination: "/a"}},
		},
	}
}

// The OpenAPI request schema is generated from GangRequest, so it is complete if
// GangRequest can set every field of a specification.
func TestGangRequest_CoversTheSpecification(t *testing.T) {
	body := gang.Encode(fullRequest())
	specs, err := config.ParseGangsJSON("request", body)
	if err != nil {
		t.Fatal(err)
	}
	checkAllSet(t, reflect.ValueOf(fullRequest()))
	checkAllSet(t, reflect.ValueOf(specs[0]))
	if !reflect.ValueOf(specs[0].Derived).IsZero() {
		t.Errorf("a request set derived fields: %+v", specs[0].Derived)
	}
	checkEventAgainstDocument(t, "GangFile", string(body))
}

func checkAllSet(t *testing.T, v reflect.Value) {
	t.Helper()
	v = reflect.Indirect(v)
	if v.Kind() != reflect.Struct {
		return
	}
	for field, value := range v.Fields() {
		switch name := v.Type().String() + "." + field.Name; {
		case serverSet[name] != "", field.Name == "Cores": // an alternative to CPU
		case value.IsZero():
			t.Errorf("%s is not set: add it to client.GangRequest and fullRequest, or to serverSet", name)
		default:
			checkAllSet(t, value)
		}
	}
}

func TestClientState_MatchesTheServer(t *testing.T) {
	for _, row := range gang.Transitions() {
		if s := client.State(row.From); s.Terminal() != row.From.Terminal() || s.Placed() != row.From.Placed() {
			t.Errorf("client and server classify %s differently", s)
		}
	}
}
