package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/nomad/plugin"
)

const (
	acmeID, globexID = 2100000001, 2100000002
	runAsTenant      = `run_as = "tenant"`
	saveAndWait      = `for d in $GANGD_CHECKPOINT_DIR $GANGD_OUTPUT_DIR $TMPDIR $HOME; do echo secret > $d/file || exit; done; echo saved; sleep 600`
)

// withNomadPermissions gives a task's directories the permissions that Nomad gives them, and returns the task.
func (l *lab) withNomadPermissions(c plugin.TaskConfig) plugin.TaskConfig {
	l.t.Helper()
	for _, dir := range []string{"member", "member/local", "alloc", "alloc/logs"} {
		path := filepath.Join(c.AllocDir, dir)
		l.must(os.MkdirAll(path, 0o777))
		l.must(os.Chmod(path, 0o777))
	}
	l.must(os.Chmod(filepath.Dir(c.AllocDir), 0o711))
	l.must(os.Chmod(l.stateDir, 0o711))
	return c
}

func (l *lab) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

func (l *lab) tenantRun(user string) *linkpb.Run {
	return &linkpb.Run{Gang: "sea-1", Attempt: 1, World: 2, Peers: []string{"127.0.0.1", "127.0.0.1"}, BlobUrl: "file://" + l.blobDir, Tenant: "acme", RunAs: user}
}

func userSpec(id int) string { return fmt.Sprintf("%d:%[1]d", id) }

// openFor starts a lane and admits it for a run.
func (l *lab) openFor(c plugin.TaskConfig, run *linkpb.Run) {
	l.t.Helper()
	l.start(l.withNomadPermissions(c))
	l.awaitReport("the admission request", isAdmit)
	l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Admitted{Admitted: &linkpb.Admitted{LeaseMillis: uint32(waitTimeout.Milliseconds()), OpenedFor: run}}})
}

func (l *lab) runFor(c plugin.TaskConfig, run *linkpb.Run) {
	l.t.Helper()
	l.openFor(c, run)
	l.awaitReport("the Ready report", isReady)
	l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Run{Run: run}})
}

// execInLane runs a script beside the ranks, and returns its output.
func (l *lab) execInLane(c plugin.TaskConfig, script string) string {
	l.t.Helper()
	result, err := l.driver.ExecTask(context.Background(), c.ID, []string{"/bin/sh", "-c", script}, waitTimeout)
	l.must(err)
	return strings.TrimSpace(string(result.Stdout) + string(result.Stderr))
}

// regularFiles lists the files below the directories.
func regularFiles(dirs ...string) []string {
	out, _ := exec.Command("find", append(dirs, "-type", "f")...).Output()
	return strings.Fields(string(out))
}

// requireUnreadable tries to read each file on the host as another user.
func requireUnreadable(t *testing.T, uid, gid uint32, files []string) {
	t.Helper()
	cmd := exec.Command("cat", files...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid, Gid: gid}}
	out, _ := cmd.CombinedOutput()
	if len(files) == 0 || strings.Count(string(out), "Permission denied") != len(files) {
		t.Errorf("user %d read some of %q:\n%s", uid, files, out)
	}
}

func TestLaneFiles_PrivateAndDeleted(t *testing.T) {
	for _, ending := range []string{"cancel", "keeper crash"} {
		t.Run(ending, func(t *testing.T) {
			l := newLab(t)
			outside := t.TempDir()
			l.must(os.WriteFile(filepath.Join(outside, "keep"), nil, 0o600))
			c := l.withNomadPermissions(l.shellTask("private", "ln -sfn "+outside+" local/link; "+saveAndWait, ""))
			c.User = "nobody"
			log := filepath.Join(c.AllocDir, "alloc/logs/member.stdout.0")
			l.must(os.WriteFile(log, []byte("secret"), 0o644))
			l.startGang(c, "")
			l.awaitOutput(c.ID, "saved", 2)
			requireUnreadable(t, globexID, 65534, regularFiles(c.AllocDir, string(l.dir(c.ID)))) // another user in the same group

			if ending == "cancel" {
				l.cancel()
			} else {
				k, err := l.dir(c.ID).Keeper()
				l.must(err)
				l.must(k.Signal(syscall.SIGKILL))
			}
			l.wait(c.ID)
			l.destroy(c.ID)
			if left := regularFiles(c.AllocDir, outside); !slices.Equal(left, []string{log, filepath.Join(outside, "keep")}) {
				t.Errorf("remaining files: %q", left)
			}
			requireUnreadable(t, 65534, 65534, []string{log})
		})
	}
}

func TestRunAs_IsolatesTenants(t *testing.T) {
	acme := newLab(t)
	globex := newLab(t)
	shared := t.TempDir()
	a := acme.shellTask("acme", "echo secret | tee /tmp/acme-file /dev/shm/acme-file; "+saveAndWait, runAsTenant+"\ncheckpoint_dir = \""+shared+"\"")
	g := globex.shellTask("globex", saveAndWait, runAsTenant)
	acme.runFor(a, acme.tenantRun(userSpec(acmeID)))
	globex.runFor(g, globex.tenantRun(userSpec(globexID)))
	acme.awaitReport("the Accepted report", isAccepted)
	acme.awaitOutput(a.ID, "saved", 2)
	globex.awaitOutput(g.ID, "saved", 2)

	requireUnreadable(t, globexID, globexID, regularFiles(a.AllocDir, shared))
	identityScript := `id -u; id -un; id -Gn; echo $USER $LOGNAME $HOME; umask; grep NoNewPrivs /proc/self/status; cat /tmp/acme-file /dev/shm/acme-file`
	if got, want := acme.execInLane(a, identityScript), "2100000001\ngangd-acme\ngangd-acme\ngangd-acme gangd-acme "+a.TaskDir()+"/local\n0027\nNoNewPrivs:\t1\nsecret\nsecret"; got != want {
		t.Errorf("in the tenant's lane:\n%s\nwant:\n%s", got, want)
	}
	if got := globex.execInLane(g, `stat -c %u /proc/[0-9]* 2>/dev/null | sort -u; ls /tmp/acme-file /dev/shm/acme-file 2>/dev/null`); got != "2100000002" {
		t.Errorf("the other tenant sees:\n%s", got)
	}
	if got := acme.execInLane(a, `cd ../alloc; touch data && ! ln -s /etc/passwd logs/x 2>/dev/null && ! mv logs old 2>/dev/null && echo protected`); got != "protected" {
		t.Errorf("Nomad's log directory: %q", got)
	}
	if s := acme.observeSave(); !s.Written {
		t.Errorf("the keeper does not see the checkpoint: %v", s)
	}
}

func TestRunAs_RefusesAnotherUsersGang(t *testing.T) {
	l := newLab(t)
	c := l.shellTask("one-user", "true", runAsTenant)
	l.openFor(c, l.tenantRun("nobody"))
	l.awaitReport("the Ready report", isReady)
	if got := l.execInLane(c, "echo $USER $(id -u)"); got != "nobody 65534" {
		t.Errorf("the lane runs as %q", got)
	}
	l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Run{Run: l.tenantRun(userSpec(globexID))}})
	l.awaitReport("a refusal", func(r *linkpb.KeeperReport) bool { return r.GetRefused() != nil })
}

func TestRunAs_FailsClosed(t *testing.T) {
	for user, want := range map[string]string{"": "submit it again", "root": "is root", "1500:0": "root group", "no-such-account": "create the account"} {
		l := newLab(t)
		c := l.shellTask("closed", "echo ran", runAsTenant)
		l.openFor(c, l.tenantRun(user))
		closed := l.awaitReport("the Closed report", isClosed).GetClosed()
		if !strings.Contains(closed.String(), want) || strings.Contains(l.output(c.ID), "| ran") {
			t.Errorf("user %q: %v, want %q", user, closed, want)
		}
		l.destroy(c.ID)
	}
}

func TestLauncher_GangEnvIsNotInArguments(t *testing.T) {
	const secret = "it's $(a)\n\"se\\cret\""
	l := newLab(t)
	c := l.shellTask("launcher-env", `printf '<%s> %s\n' "$TOKEN" $WHO | tr '\n' ' '; echo; sleep 600`,
		runAsTenant+"\nallow_overrides = [\"env\"]\nlauncher = [\"setsid\", \"--fork\", \"--wait\"]")
	run := l.tenantRun(userSpec(acmeID))
	run.Overrides = gang.Encode(gang.Overrides{Env: map[string]string{"TOKEN": secret, "WHO": "rank-${RANK}"}})
	l.runFor(c, run)
	l.awaitOutput(c.ID, "<"+strings.ReplaceAll(secret, "\n", " ")+"> rank-1", 1)
	public := []string{l.dir(c.ID).KeeperLog(), fmt.Sprintf("/proc/%d/environ", l.pids(c.ID)[0])} // the launcher's environment
	for _, p := range l.allProcesses(c.ID) {
		public = append(public, fmt.Sprintf("/proc/%d/cmdline", p.PID))
	}
	for _, path := range public {
		if content, _ := os.ReadFile(path); strings.Contains(string(content), "cret") {
			t.Errorf("%s contains the secret: %q", path, content)
		}
	}
	requireUnreadable(t, globexID, globexID, regularFiles(c.AllocDir))
}

func TestParams_CannotInjectCodeAsRoot(t *testing.T) {
	l := newLab(t)
	l.start(l.shellTask("params", "echo $${gangd.GANGD_PARAM_do}", ""))
	l.admit(waitTimeout)
	l.awaitReport("the Ready report", isReady)
	l.run("one; echo two")
	report := l.awaitReport("an outcome", func(r *linkpb.KeeperReport) bool {
		return isAccepted(r) || strings.Contains(r.String(), "GANGD_PARAM_do")
	})
	if isAccepted(report) {
		t.Error("the lane accepted a run that interpolates a param into a script")
	}
}
