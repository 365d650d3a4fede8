package main

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	passthrough "github.com/hashicorp/nomad-autoscaler/plugins/builtin/strategy/pass-through/plugin"
	"github.com/hashicorp/nomad-autoscaler/sdk"
	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"github.com/gangd/gangd/gangd/client"
)

// unguarded is an Autoscaler without guard_socket, whose real aws-asg target talks to a mock.
// Nomad has one node of pool on-demand, which is unprotected and so must not be removed.
type unguarded struct {
	*apmPlugin
	t        *testing.T
	dir      string
	settings map[string]string
	// size is that of the group. The cloud refuses requests while it is negative.
	size atomic.Int64
	// booting makes the target report that the group is not ready, without a count.
	booting atomic.Bool
	// stalled is held while the cloud does not respond.
	stalled sync.Mutex
}

func newUnguarded(t *testing.T) *unguarded {
	u := &unguarded{t: t, dir: t.TempDir()}
	for key, value := range map[string]string{
		"AWS_ENDPOINT_URL": serve(t, u.serveAWS).URL, "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS": "false", "AWS_EC2_METADATA_DISABLED": "true",
		"AWS_CONFIG_FILE": os.DevNull, "AWS_SHARED_CREDENTIALS_FILE": os.DevNull, "AWS_PROFILE": "",
	} {
		t.Setenv(key, value)
	}
	u.settings = map[string]string{"address": serve(t, respond(http.StatusOK, twoPools)).URL, "nomad_address": serve(t, u.serveNomad).URL}
	u.writeTarget("aws-asg", `aws_access_key_id = "a", aws_secret_access_key = "b"`)
	u.writePolicy("on-demand", 10)
	u.writePolicy("spot", 10)
	apm := write(t, u.dir, "agent.hcl", fmt.Sprintf("apm \"gangd\" {\ndriver = %q\nconfig = { address = %q }\n}\n", pluginName, u.settings["address"]))
	u.apmPlugin = &apmPlugin{agentArgs: []string{
		"agent", "-config", apm, "--config=" + filepath.Join(u.dir, "target.hcl"), "-policy-dir", filepath.Join(u.dir, "policies"), "-plugin-dir=" + u.dir,
	}}
	u.reload()
	t.Cleanup(func() { u.safety.Load().close() })
	return u
}

func (u *unguarded) reload() { must(u.t, u.SetConfig(u.settings)) }

func (u *unguarded) writeTarget(driver, settings string) {
	write(u.t, u.dir, "target.hcl", fmt.Sprintf("target \"cloud\" {\ndriver = %q\nconfig = { %s }\n}\n", driver, settings))
}

func (u *unguarded) writePolicy(pool string, limit int) {
	write(u.t, filepath.Join(u.dir, "policies"), pool+".hcl", fmt.Sprintf(`scaling %[1]q {
  enabled = true
  max     = %[2]d
  policy {
    check "wanted" {
      source = "gangd"
      query  = %[1]q
      strategy "pass-through" {}
    }
    target "cloud" {
      aws_asg_name = %[1]q
      node_class   = %[1]q
    }
  }
}`, pool, limit))
}

func (u *unguarded) serveAWS(w http.ResponseWriter, r *http.Request) {
	u.stalled.Lock()
	defer u.stalled.Unlock()
	action := r.FormValue("Action")
	switch {
	case !strings.HasPrefix(action, "Describe") || r.Header.Get("Authorization") == "":
		u.t.Errorf("want only signed reads, got %s with %v", action, r.Header)
	case u.size.Load() < 0:
		w.WriteHeader(http.StatusForbidden)
		io.WriteString(w, "<ErrorResponse><Error><Code>AccessDenied</Code></Error></ErrorResponse>")
	default:
		fmt.Fprintf(w, "<%[1]sResponse><%[1]sResult><AutoScalingGroups><member><DesiredCapacity>%[2]d</DesiredCapacity></member></AutoScalingGroups></%[1]sResult></%[1]sResponse>", action, u.size.Load())
	}
}

func (u *unguarded) serveNomad(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("X-Nomad-Index", "1")
	w.Header().Set("X-Nomad-LastContact", "0")
	switch r.URL.Path {
	case "/v1/nodes":
		status := map[bool]string{false: "ready", true: "initializing"}[u.booting.Load()]
		fmt.Fprintf(w, `[{"ID": "n", "NodeClass": "on-demand", "Status": %q, "SchedulingEligibility": "eligible"}]`, status)
	case "/v1/allocations":
		io.WriteString(w, "[]")
	default:
		http.NotFound(w, r)
	}
}

// The Autoscaler's own strategy and cap decide what a count does to a group.
func TestUnguarded_ACountIsServedExactlyIfItRemovesNoMachine(t *testing.T) {
	u := newUnguarded(t)
	rapid.Check(t, func(rt *rapid.T) {
		count := func(name string, most int) int { return rapid.IntRange(0, most).Draw(rt, name) }
		pool := client.PoolStatus{
			Name: "on-demand", NodeClass: "on-demand", Max: 12, Wanted: count("wanted", 12),
			Ready: count("ready", 4), Pending: count("pending", 4), Draining: count("draining", 2), Unavailable: count("unavailable", 2),
		}
		pool.Overdue = count("overdue", pool.Pending)
		size := int64(count("size", 14))
		u.size.Store(size)

		check := &sdk.ScalingPolicyCheck{Strategy: new(sdk.ScalingPolicyStrategy)}
		eval := &sdk.ScalingCheckEvaluation{Check: check, Metrics: sdk.TimestampedMetrics{{Value: float64(pool.Wanted)}}, Action: new(sdk.ScalingAction)}
		eval, err := passthrough.NewPassThroughPlugin(hclog.NewNullLogger()).Run(eval, size)
		must(t, err)
		eval.Action.Canonicalize()
		eval.Action.CapCount(0, 10)
		removes := eval.Action.Direction != sdk.ScaleDirectionNone && eval.Action.Count < size
		if err := u.safety.Load().allow(pool); removes != (err != nil) {
			rt.Fatalf("action %+v: got %v", eval.Action, err)
		}
	})
}

func TestUnguarded_EnlargedByHandDuringAnOrder(t *testing.T) {
	u := newUnguarded(t)
	u.size.Store(2)
	wantCount(t, u.apmPlugin, "spot", 7)
	u.size.Store(8)
	wantError(t, u.apmPlugin, "spot", "its group has size 8: gangd knows of only 7")
}

func TestUnguarded_APreparedPoolShrinks(t *testing.T) {
	u := newUnguarded(t)
	u.size.Store(1)
	wantError(t, u.apmPlugin, "on-demand", "set guard_socket")
	must(t, u.safety.Load().allow(client.PoolStatus{Name: "spot", NodeClass: "spot", Unavailable: 1}))
}

func TestUnguarded_WithdrawnOrdersDoNotDelayShrinking(t *testing.T) {
	u := newUnguarded(t)
	pool := client.PoolStatus{Name: "on-demand", NodeClass: "on-demand", Ready: 1, Pending: 2, Overdue: 2}
	for size, want := range map[int64]string{3: "withdraw the orders", 1: "gangd-protect.on-demand"} {
		u.size.Store(size)
		if err := u.safety.Load().allow(pool); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("size %d: got %v, want %q", size, err, want)
		}
	}
}

func TestUnguarded_AnUnknownSizeAllowsNoCount(t *testing.T) {
	for phrase, fault := range map[string]func(*unguarded){
		"AccessDenied":        func(u *unguarded) { u.size.Store(-1) },
		"not ready":           func(u *unguarded) { u.booting.Store(true) },
		"neither a supported": func(u *unguarded) { u.writeTarget("missing", "") },
		"its driver deletes": func(u *unguarded) {
			u.writeTarget("ibmcloud-ig", "")
			must(t, os.Symlink("/bin/false", filepath.Join(u.dir, "ibmcloud-ig")))
		},
		"aws_credential_provider": func(u *unguarded) { u.writeTarget("aws-asg", `aws_credential_provider = "none"`) },
		"no such target":          func(u *unguarded) { write(t, u.dir, "target.hcl", "") },
		"no -config":              func(u *unguarded) { u.agentArgs = nil },
		"policy directory": func(u *unguarded) {
			write(t, u.dir, "agent.hcl", "apm \"gangd\" {\ndriver = \"prometheus\"\n}\n")
		},
	} {
		u := newUnguarded(t)
		fault(u)
		u.reload()
		wantError(t, u.apmPlugin, "on-demand", phrase)
	}
}

func TestUnguarded_AReloadKeepsAPolicysFirstVersion(t *testing.T) {
	u := newUnguarded(t)
	u.writePolicy("spot", 64)
	write(t, filepath.Join(u.dir, "policies"), "invalid.hcl", "{")
	u.reload()
	u.size.Store(11)
	if err := u.safety.Load().allow(client.PoolStatus{Name: "spot", Ready: 11, Pending: 1, Wanted: 12}); !strings.Contains(fmt.Sprint(err), "restart the Autoscaler") {
		t.Errorf("the running policy would cap the group at 10: got %v", err)
	}
}

func TestUnguarded_AReloadForgetsADeletedPolicy(t *testing.T) {
	u := newUnguarded(t)
	must(t, os.Remove(filepath.Join(u.dir, "policies", "spot.hcl")))
	u.reload()
	wantError(t, u.apmPlugin, "spot", "policy directory")
}

func TestUnguarded_AStalledTargetFailsOneQuery(t *testing.T) {
	u := newUnguarded(t)
	u.stalled.Lock()
	u.safety.Load().targets.timeout = 50 * time.Millisecond
	wantError(t, u.apmPlugin, "spot", "no response")
	u.stalled.Unlock()
	u.safety.Load().targets.timeout = statusTimeout
	wantCount(t, u.apmPlugin, "spot", 7)
}

func TestUnguarded_TargetsInheritFromTheAgentIfThePluginDoesNot(t *testing.T) {
	u := newUnguarded(t)
	u.agentArgs = append(u.agentArgs, "-config", write(t, u.dir, "nomad.hcl", fmt.Sprintf("nomad {\naddress = %q\n}\n", u.settings["nomad_address"])))
	u.settings["nomad_config_inherit"], u.settings["nomad_address"] = "false", serve(t, http.NotFound).URL
	u.reload()
	wantCount(t, u.apmPlugin, "spot", 7)
}

func TestUnguarded_UnknownMachinesMustNotJoinWhileAnActionWaits(t *testing.T) {
	u := newUnguarded(t)
	u.size.Store(2)
	pool := client.PoolStatus{Name: "spot", NodeClass: "spot", Unavailable: 1}
	must(t, u.safety.Load().allow(pool))
	u.agentArgs = append(u.agentArgs, "-policy-eval-workers=cluster:1")
	u.safety.Store(nil) // a restart
	u.reload()
	if err := u.safety.Load().allow(pool); !strings.Contains(fmt.Sprint(err), "knows of only 1") {
		t.Errorf("got %v", err)
	}
}

func TestOnlyGuardedTargetsShrinkAtOnce(t *testing.T) {
	u := newUnguarded(t)
	u.size.Store(1)
	u.settings["guard_socket"] = "unix://" + socketPath(t)
	u.reload()
	wantError(t, u.apmPlugin, "on-demand", `in target "cloud"`)
	u.writeTarget("aws-asg", fmt.Sprintf("nomad_address = %q", u.settings["guard_socket"]))
	u.reload()
	u.size.Store(-1)
	wantCount(t, u.apmPlugin, "on-demand", 0)
	u.writeTarget("ibmcloud-ig", fmt.Sprintf("nomad_address = %q", u.settings["guard_socket"]))
	u.reload()
	wantError(t, u.apmPlugin, "on-demand", "without asking Nomad")
}

func TestUnguarded_AnExternalTargetRunsTwice(t *testing.T) {
	u := newUnguarded(t)
	if out, err := exec.Command("go", "build", "-buildvcs=false", "-o", filepath.Join(u.dir, "gangd-dev-target"), "./devtarget").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	group := filepath.Join(u.dir, "cloud", "spot")
	write(t, filepath.Join(group, "machines"), "none", "")
	write(t, group, "state.json", `{"size": 7}`)
	u.writeTarget("gangd-dev-target", fmt.Sprintf(`data_dir = %q, script = "false"`, u.dir))
	u.reload()

	agent, err := loadAgent(u.agentArgs)
	must(t, err)
	first := newTargets(agent, u.safety.Load().targets.inherited)
	defer first.close()
	_, err = first.size(&sdk.ScalingPolicyTarget{Name: "cloud", Config: map[string]string{"node_class": "spot"}})
	must(t, err)

	wantCount(t, u.apmPlugin, "spot", 7)
	write(t, group, "state.json", `{"size": 9}`)
	wantError(t, u.apmPlugin, "spot", "size 9")

	u.safety.Load().targets.running["cloud"].process.Kill()
	wantError(t, u.apmPlugin, "spot", "read its group's size")
	wantError(t, u.apmPlugin, "spot", "size 9")

	second := u.safety.Load().targets
	frozen := second.running["cloud"].process
	pid := frozen.ReattachConfig().Pid
	must(t, unix.Kill(pid, unix.SIGSTOP))
	for unix.Waitid(unix.P_PID, pid, new(unix.Siginfo), unix.WSTOPPED|unix.WNOWAIT, nil) == unix.EINTR {
	}
	second.timeout = 50 * time.Millisecond
	wantError(t, u.apmPlugin, "spot", "no response")
	second.timeout = statusTimeout
	wantError(t, u.apmPlugin, "spot", "size 9")
	for !frozen.Exited() {
		time.Sleep(10 * time.Millisecond)
	}
}
