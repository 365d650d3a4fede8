package main

import (
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	passthrough "github.com/hashicorp/nomad-autoscaler/plugins/builtin/strategy/pass-through/plugin"
	"github.com/hashicorp/nomad-autoscaler/sdk"
	"github.com/hashicorp/nomad/api"
	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/nomad/taskconfig"
)

// unguarded is an Autoscaler without guard_socket, whose real aws-asg target talks to a mock.
// gangd wants 7 nodes in pool spot, of which Nomad has one, without allocations.
type unguarded struct {
	*apmPlugin
	t        *testing.T
	dir      string
	settings map[string]string
	// size is that of the group. The cloud refuses requests while it is negative.
	size atomic.Int64
	// enlarged replaces size after its next read, unless it is 0.
	enlarged atomic.Int64
	// booting makes the target report that the group is not ready, without a count.
	booting, uploading atomic.Bool
	// stalled is held while the cloud does not respond.
	stalled sync.Mutex
	// changes has each request that changes the group. Requests wait while it is full.
	changes chan string
}

func newUnguarded(t *testing.T) *unguarded {
	u := &unguarded{t: t, dir: t.TempDir(), changes: make(chan string, 1)}
	for key, value := range map[string]string{
		"AWS_ENDPOINT_URL": serve(t, u.serveAWS).URL, "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS": "false", "AWS_EC2_METADATA_DISABLED": "true",
		"AWS_CONFIG_FILE": os.DevNull, "AWS_SHARED_CREDENTIALS_FILE": os.DevNull, "AWS_PROFILE": "",
	} {
		t.Setenv(key, value)
	}
	u.settings = map[string]string{"address": serve(t, respond(http.StatusOK, twoPools)).URL, "nomad_address": serve(t, u.serveNomad).URL}
	u.writeTarget("aws-asg", `aws_access_key_id = "a", aws_secret_access_key = "b"`)
	u.writePolicy()
	apm := write(t, u.dir, "agent.hcl", fmt.Sprintf("apm \"gangd\" {\ndriver = %q\nconfig = { address = %q }\n}\n", pluginName, u.settings["address"]))
	u.apmPlugin = &apmPlugin{agentArgs: []string{
		"agent", "-config", apm, "--config=" + filepath.Join(u.dir, "target.hcl"), "-policy-dir", filepath.Join(u.dir, "policies"), "-plugin-dir=" + u.dir,
	}}
	u.reload()
	t.Cleanup(func() { u.safety.Load().close(); u.releaseTargets() })
	return u
}

func (u *unguarded) reload() { must(u.t, u.SetConfig(u.settings)) }

func (u *unguarded) writeTarget(driver, settings string) {
	write(u.t, u.dir, "target.hcl", fmt.Sprintf("target \"cloud\" {\ndriver = %q\nconfig = { %s }\n}\n", driver, settings))
}

// writePolicy writes the policy of pool spot, with replacements in its text.
func (u *unguarded) writePolicy(oldAndNew ...string) {
	write(u.t, filepath.Join(u.dir, "policies"), "spot.hcl", strings.NewReplacer(oldAndNew...).Replace(`scaling "spot" {
  enabled = true
  max     = 10
  policy {
    cooldown = "1ns"
    check "wanted" {
      source = "gangd"
      query  = "spot"
      strategy "pass-through" {}
    }
    target "cloud" {
      aws_asg_name           = "spot"
      node_class             = "spot"
      node_selector_strategy = "empty_ignore_system"
    }
  }
}`))
}

func (u *unguarded) serveAWS(w http.ResponseWriter, r *http.Request) {
	u.stalled.Lock()
	defer u.stalled.Unlock()
	action, size := r.FormValue("Action"), u.size.Load()
	switch action {
	case "DescribeAutoScalingGroups":
		if enlarged := u.enlarged.Swap(0); enlarged > 0 {
			u.size.Store(enlarged)
		}
	case "UpdateAutoScalingGroup":
		u.changes <- "grow to " + r.FormValue("DesiredCapacity")
		wanted, _ := strconv.ParseInt(r.FormValue("DesiredCapacity"), 10, 64)
		u.size.Store(wanted)
	case "TerminateInstanceInAutoScalingGroup":
		u.changes <- "terminate " + r.FormValue("InstanceId")
	}
	if size < 0 {
		w.WriteHeader(http.StatusForbidden)
		io.WriteString(w, "<ErrorResponse><Error><Code>AccessDenied</Code></Error></ErrorResponse>")
		return
	}
	var instances string
	for i := range size {
		instances += fmt.Sprintf("<member><InstanceId>i-%d</InstanceId><HealthStatus>Healthy</HealthStatus><LifecycleState>InService</LifecycleState></member>", i)
	}
	fmt.Fprintf(w, `<%[1]sResponse><%[1]sResult><AutoScalingGroups><member><AutoScalingGroupName>spot</AutoScalingGroupName>
		<DesiredCapacity>%[2]d</DesiredCapacity><Instances>%[3]s</Instances></member></AutoScalingGroups></%[1]sResult></%[1]sResponse>`, action, size, instances)
}

func (u *unguarded) serveNomad(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("X-Nomad-Index", "1")
	w.Header().Set("X-Nomad-LastContact", "0")
	var reply any = struct{}{}
	switch r.URL.Path {
	case "/v1/nodes":
		reply = []api.NodeListStub{{ID: "n", NodeClass: "spot", Status: map[bool]string{false: "ready", true: "initializing"}[u.booting.Load()]}}
	case "/v1/node/n":
		reply = api.Node{ID: "n", Attributes: map[string]string{
			"unique.platform.aws.instance-id": "i-0", taskconfig.UploadingAttribute: strconv.FormatBool(u.uploading.Load()),
		}}
	case "/v1/node/n/allocations":
		reply = []api.Allocation{}
	}
	_ = json.NewEncoder(w).Encode(reply)
}

// query requires a value on which the Autoscaler does not act.
func (u *unguarded) query() {
	u.t.Helper()
	if got, err := u.Query("spot", sdk.TimeRange{}); err != nil || !math.IsNaN(got[0].Value) {
		u.t.Fatalf("got %v, %v; want NaN", got, err)
	}
}

// idle waits for the action in progress.
func (u *unguarded) idle() *actuator {
	stored, _ := u.actuators.Load("spot")
	a := stored.(*actuator)
	a.mu.Lock()
	defer a.mu.Unlock()
	return a
}

// wantChange queries the pool, and checks what that does to its group.
func (u *unguarded) wantChange(want string) {
	u.t.Helper()
	u.query()
	u.idle()
	var got string
	if len(u.changes) > 0 {
		got = <-u.changes
	}
	if got != want {
		u.t.Fatalf("got change %q, want %q", got, want)
	}
}

func TestActuator_KeepsToThePolicysLimits(t *testing.T) {
	u := newUnguarded(t)
	for _, c := range []struct {
		size             int64
		limits, strategy string
		want             string
	}{
		{2, "max = 5", "", "grow to 5"},
		{5, "max = 5", "", ""},
		{2, "min = 9\nmax = 10", "", "grow to 9"},
		{9, "min = 9\nmax = 10", "", ""},
		{2, "max = 10", "max_scale_up = 1", "grow to 3"},
		{9, "max = 10", "max_scale_down = 0", ""},
		{9, "max = 10", "", "terminate i-0"},
	} {
		u.writePolicy("max     = 10", c.limits, "{}", "{"+c.strategy+"}")
		u.reload()
		u.size.Store(c.size)
		u.wantChange(c.want)
	}
}

func TestTheAutoscalerTakesNoActionOnNaN(t *testing.T) {
	check := &sdk.ScalingPolicyCheck{Strategy: new(sdk.ScalingPolicyStrategy)}
	eval := &sdk.ScalingCheckEvaluation{Check: check, Metrics: sdk.TimestampedMetrics{{Value: math.NaN()}}, Action: new(sdk.ScalingAction)}
	eval, err := passthrough.NewPassThroughPlugin(hclog.NewNullLogger()).Run(eval, 5)
	must(t, err)
	if eval.Action.CapCount(1, 3); eval.Action.Direction != sdk.ScaleDirectionNone {
		t.Errorf("got %+v", eval.Action)
	}
}

// The target reads the size again when it acts, so an increase from 2 to 7 becomes a decrease from 8.
func TestActuator_KeepsUploadsIfTheGroupGrowsBeforeAnIncrease(t *testing.T) {
	u := newUnguarded(t)
	for uploading, want := range map[bool]string{true: "", false: "terminate i-0"} {
		u.uploading.Store(uploading)
		u.size.Store(2)
		u.enlarged.Store(8)
		u.wantChange(want)
	}
}

func TestActuator_FollowsThePolicy(t *testing.T) {
	u := newUnguarded(t)
	u.booting.Store(true)
	u.wantChange("")
	u.booting.Store(false)
	u.wantChange("grow to 7")
	u.wantChange("")

	u.size.Store(2)
	u.writePolicy("aws_asg_name", "dry-run = true\naws_asg_name")
	u.reload()
	u.wantChange("")

	u.writePolicy("= 10", "= 5", `cooldown = "1ns"`, "")
	write(t, filepath.Join(u.dir, "policies"), "invalid.hcl", "{")
	u.reload()
	u.wantChange("grow to 5")
	u.size.Store(2)
	u.wantChange("") // for the default cooldown
}

func TestActuator_OneActionOutlastsAReload(t *testing.T) {
	u := newUnguarded(t)
	u.changes <- "" // blocks the action
	u.query()
	u.reload()
	u.query()
	if first, second := <-u.changes, <-u.changes; first+second != "grow to 7" {
		t.Errorf("got %q", second)
	}
	old := u.idle().target.dir
	u.wantChange("")
	if _, err := os.Stat(old); err == nil {
		t.Errorf("the replaced guard left %s", old)
	}
}

func TestActuator_Refusals(t *testing.T) {
	for phrase, fault := range map[string]func(*unguarded){
		"AccessDenied":        func(u *unguarded) { u.size.Store(-1) },
		"neither a supported": func(u *unguarded) { u.writeTarget("missing", "") },
		"its driver deletes": func(u *unguarded) {
			u.writeTarget("ibmcloud-ig", "")
			must(t, os.Symlink("/bin/false", filepath.Join(u.dir, "ibmcloud-ig")))
		},
		"aws_credential_provider": func(u *unguarded) { u.writeTarget("aws-asg", `aws_credential_provider = "none"`) },
		"no such target":          func(u *unguarded) { write(t, u.dir, "target.hcl", "") },
		"no -config":              func(u *unguarded) { u.agentArgs = nil },
		"policy directory":        func(u *unguarded) { u.writePolicy("true", "false") },
		"between 0 and its max":   func(u *unguarded) { u.writePolicy("= 10", "= -1") },
		"invalid duration":        func(u *unguarded) { u.writePolicy("1ns", "soon") },
		"pass-through strategy":   func(u *unguarded) { u.writePolicy("pass-through", "target-value") },
		"one check":               func(u *unguarded) { u.writePolicy("    target", "check \"more\" {\nquery = \"q\"\n}\ntarget") },
		"one policy": func(u *unguarded) {
			must(t, os.Link(filepath.Join(u.dir, "policies", "spot.hcl"), filepath.Join(u.dir, "policies", "copy.hcl")))
		},
	} {
		u := newUnguarded(t)
		fault(u)
		u.reload()
		wantError(t, u.apmPlugin, "spot", phrase)
	}
}

func TestActuator_AStalledTargetFailsOneQuery(t *testing.T) {
	u := newUnguarded(t)
	u.stalled.Lock()
	u.safety.Load().targets.timeout = 50 * time.Millisecond
	wantError(t, u.apmPlugin, "spot", "no response")
	u.stalled.Unlock()
	u.safety.Load().targets.timeout = statusTimeout
	u.wantChange("grow to 7")
}

func TestActuator_TargetsInheritFromTheAgentIfThePluginDoesNot(t *testing.T) {
	u := newUnguarded(t)
	u.agentArgs = append(u.agentArgs, "-config", write(t, u.dir, "nomad.hcl", fmt.Sprintf("nomad {\naddress = %q\n}\n", u.settings["nomad_address"])))
	u.settings["nomad_config_inherit"], u.settings["nomad_address"] = "false", serve(t, http.NotFound).URL
	u.reload()
	u.wantChange("grow to 7")
}

func TestOnlyTargetsThatWereAlwaysGuardedGetTheCount(t *testing.T) {
	u := newUnguarded(t)
	u.settings["guard_socket"] = "unix://" + socketPath(t)
	credentials := `aws_access_key_id = "a", aws_secret_access_key = "b"`
	guarded := fmt.Sprintf("%s, nomad_address = %q", credentials, u.settings["guard_socket"])
	restart := func() {
		u.safety.Load().close()
		u.releaseTargets()
		u.apmPlugin = &apmPlugin{agentArgs: u.agentArgs}
		u.reload()
	}
	restart()
	u.wantChange("grow to 7")

	u.writeTarget("aws-asg", guarded)
	u.reload() // the Autoscaler may keep its old target
	u.size.Store(8)
	u.uploading.Store(true)
	u.wantChange("")
	u.uploading.Store(false)
	u.wantChange("terminate i-0")
	u.size.Store(7)
	restart()
	wantCount(t, u.apmPlugin, "spot", 7)

	write(t, u.dir, "target.hcl", "{")
	wantError(t, u.apmPlugin, "spot", "without the Autoscaler's configuration")
	u.writeTarget("aws-asg", credentials) // a reload may reach the target first
	u.wantChange("")

	u.writeTarget("aws-asg", guarded)
	restart()
	u.writeTarget("aws-asg", credentials)
	if u.SetConfig(nil) == nil {
		t.Fatal("it accepted empty settings")
	}
	u.writeTarget("aws-asg", guarded) // without a reload
	u.wantChange("")

	u.writeTarget("ibmcloud-ig", guarded)
	restart()
	wantError(t, u.apmPlugin, "spot", "without asking Nomad")
}

func TestActuator_AnExternalTarget(t *testing.T) {
	u := newUnguarded(t)
	if out, err := exec.Command("go", "build", "-buildvcs=false", "-o", filepath.Join(u.dir, "gangd-dev-target"), "./devtarget").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	group := filepath.Join(u.dir, "cloud", "spot")
	for i := range 7 {
		write(t, filepath.Join(group, "machines"), fmt.Sprint(i, ".hcl"), "")
	}
	write(t, group, "stock", "0")
	u.writeTarget("gangd-dev-target", fmt.Sprintf(`data_dir = %q, script = "false"`, u.dir))
	u.reload()
	grows := func() {
		t.Helper()
		must(t, os.Rename(write(t, group, "empty", "{}"), filepath.Join(group, "state.json")))
		u.query()
		u.idle()
		if state, err := os.ReadFile(filepath.Join(group, "state.json")); !strings.Contains(string(state), `"size": 7`) {
			t.Fatalf("got %s, %v", state, err)
		}
	}
	grows()

	u.idle().target.process.Kill()
	wantError(t, u.apmPlugin, "spot", "read its group's size")
	u.query()

	frozen := u.idle().target.process
	pid := frozen.ReattachConfig().Pid
	must(t, unix.Kill(pid, unix.SIGSTOP))
	for unix.Waitid(unix.P_PID, pid, new(unix.Siginfo), unix.WSTOPPED|unix.WNOWAIT, nil) == unix.EINTR {
	}
	u.safety.Load().targets.timeout = 50 * time.Millisecond
	wantError(t, u.apmPlugin, "spot", "no response")
	u.safety.Load().targets.timeout = statusTimeout
	for !frozen.Exited() {
		time.Sleep(10 * time.Millisecond)
	}
	grows()
}
