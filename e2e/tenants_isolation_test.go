package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

const (
	isolatedVictim = `for d in $GANGD_CHECKPOINT_DIR $GANGD_OUTPUT_DIR /tmp /dev/shm; do echo confidential > $d/victim-file || exit; done
echo "saved as $USER"; sleep 600`
	// The arguments are the victim's PID and files.
	isolatedNeighbor = `test -e /proc/$1 && echo visible; shift; cat "$@" /tmp/victim-file /dev/shm/victim-file
grep NoNewPrivs /proc/self/status; echo "users: $(stat -c %U /proc/[0-9]* 2>/dev/null | sort -u)."`
)

// submitCustom runs a script, as the file NAME.sh, with the template "custom".
func (c *testCluster) submitCustom(name, script string, args ...string) gang.ID {
	c.writeFile(name+".sh", script)
	file := c.writeFile(name+".hcl", fmt.Sprintf("gang %q {\ntemplate = \"custom\"\ngpus = 1\ninfra_retries = 0\nfiles = [\"%[1]s.sh\"]\nargs = [\"%s\"]\n}",
		name, strings.Join(append([]string{name + ".sh"}, args...), `", "`)))
	words := strings.Fields(c.run("gangd", "submit", "-detach", file))
	return gang.ID(words[len(words)-1]) // the ID follows any warning
}

// testTenantsAreIsolatedOnNodes runs two tenants' own code from one template.
func testTenantsAreIsolatedOnNodes(t *testing.T, c *testCluster) {
	c.run("nomad", "job", "run", "-detach", filepath.Join(c.root, "jobspecs/custom/custom.nomad.hcl"))
	victim, neighbor := c.tenant("victim"), c.tenant("neighbor")
	id := victim.submitCustom("victim", isolatedVictim)
	c.awaitFirstAttemptLog(id, "saved as gangd-victim")

	var pid int
	var taskDir string
	for _, p := range processes() {
		if p.getenv("GANGD_GANG_ID") == string(id) {
			pid = p.pid
			taskDir = filepath.Dir(p.getenv("NOMAD_TASK_DIR"))
		}
	}
	allocDir := filepath.Dir(taskDir)
	files := func() []string {
		out, _ := exec.Command("find", allocDir, "-type", "f", "-name", "victim*").Output()
		return strings.Fields(string(out))
	}
	live := files()
	if taskDir == "" || len(live) != 4 {
		t.Fatalf("want the script, checkpoint, output and temporary file in %q, found %q", allocDir, live)
	}

	snooper := neighbor.submitCustom("neighbor", isolatedNeighbor, append([]string{fmt.Sprint(pid)}, live...)...)
	c.awaitState(snooper, waitTimeout, gang.Succeeded)
	seen := neighbor.run("gangd", "logs", string(snooper))
	requireSubstrings(t, seen, "users: gangd-neighbor.", "NoNewPrivs:")
	if strings.Contains(seen, "confidential") || strings.Contains(seen, "visible") {
		t.Errorf("the other tenant saw:\n%s", seen)
	}
	// A lane's mount namespace hides only the allocations of its own node, and all simulated nodes share this
	// machine. So also check that file permissions keep other users out.
	onHost := exec.Command("cat", append(live, filepath.Join(allocDir, "alloc/logs/custom.stdout.0"))...)
	onHost.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobodyID, Gid: nobodyID}}
	if out, _ := onHost.Output(); len(out) > 0 {
		t.Errorf("another user of the host read %q", out)
	}

	for _, name := range []string{"operator.token", "secrets/s3", "s3/data", "logs", "consul/data", "server-0/data"} {
		probe := exec.Command("test", "-r", filepath.Join(c.dir, name), "-o", "-x", filepath.Join(c.dir, name))
		probe.SysProcAttr = onHost.SysProcAttr
		if probe.Run() == nil {
			t.Errorf("another user of the host can access the cluster's %s", name)
		}
	}

	c.registerVariant("one-user", []string{}, `driver = "gang"`, "driver = \"gang\"\nuser = \"nobody\"", "= var.command", "= var.command\n"+allowAllOverrides)
	defer c.run("nomad", "job", "stop", "-purge", "-detach", "one-user")
	report, _ := c.tryRun("gangd", "doctor")
	requireSubstrings(t, report, "one-user runs tenants' code as the user nobody")
	if strings.Contains(report, "custom runs") {
		t.Errorf("doctor warns of a template with run_as:\n%s", report)
	}

	victim.run("gangd", "cancel", string(id))
	c.eventually(waitTimeout, "the closed lane's files are gone", func() string { return strings.Join(files(), " ") })
	requireSubstrings(t, c.run("nomad", "alloc", "logs", filepath.Base(allocDir)), "saved as gangd-victim")
}

// testNomadFollowsNoSymlinks replaces alloc/data with a symbolic link, and restarts Nomad. A starting Nomad client
// makes alloc/data world-writable, and must not do that to the link's target.
func testNomadFollowsNoSymlinks(t *testing.T, c *testCluster) {
	c.run("nomad", "job", "run", "-detach", filepath.Join(c.root, "jobspecs/custom/custom.nomad.hcl"))
	private := t.TempDir()
	must(t, os.Chmod(private, 0o700))
	id := c.tenant("linker").submitCustom("linker",
		`cd $NOMAD_ALLOC_DIR; echo waiting; until rmdir data 2>/dev/null; do sleep 0.1; done; ln -s $1 data; echo linked; sleep 600`, private)
	defer c.cancel(id)
	c.awaitFirstAttemptLog(id, "waiting")
	var shared string
	for _, p := range processes() {
		if p.getenv("GANGD_GANG_ID") == string(id) {
			shared = p.getenv("NOMAD_ALLOC_DIR")
		}
	}
	must(t, os.Chmod(shared, 0o777)) // simulates the effect of an earlier Nomad restart
	c.awaitFirstAttemptLog(id, "linked")

	node, _, _ := strings.Cut(strings.TrimPrefix(shared, c.dir+"/"), "/")
	c.controlAgent("kill", node)
	must(t, syscall.Unmount(filepath.Dir(shared), syscall.MNT_DETACH)) // simulates the effect of a crash of the host
	c.controlAgent("start", node)
	c.eventually(waitTimeout, "Nomad fails the allocation", func() string {
		return strings.TrimSuffix(strings.TrimSpace(c.run("nomad", "alloc", "status", "-t", "{{.ClientStatus}}", filepath.Base(filepath.Dir(shared)))), "failed")
	})
	info, err := os.Stat(private)
	must(t, err)
	if info.Mode().Perm() != 0o700 {
		t.Errorf("Nomad changed the link's target to %v", info.Mode())
	}
}
