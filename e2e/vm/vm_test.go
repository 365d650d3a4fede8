package vm

import (
	"context"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
)

var (
	imageDir   = flag.String("vm.image", "", "the `directory` that .tools/vm-image prints")
	currentDeb = flag.String("vm.deb", "", "the .deb `file` to test")
	releaseDeb = flag.String("vm.release", "", "the .deb `file` to upgrade from")
	nomad      = flag.String("vm.nomad", "../../.bin/nomad", "the Nomad `binary` for a new VM")
	keepDir    = flag.String("vm.keep", "", "use the VM in this `directory`, or create it there, and leave it running")
)

// TestVM installs a cluster of one host. Each subtest can run alone, and leaves the cluster healthy and idle.
func TestVM(t *testing.T) {
	if *imageDir == "" {
		t.Skip("takes minutes: run make test-vm")
	}
	dir := *keepDir
	if dir == "" {
		var err error
		dir, err = os.MkdirTemp("/var/tmp", "gangd-vm-") // the disks are too large for a tmpfs
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { os.RemoveAll(dir) })
	}
	m := startMachine(t, *imageDir, dir, *keepDir != "")
	t.Cleanup(m.logJournalOnFailure)
	m.installCurrent()
	for _, s := range []struct {
		name string
		test func(machine)
	}{
		{"limits", testLimits},
		{"parking", testParking},
		{"image", testImage},
		{"job of the README", testReadmeJob},
		{"symbolic links", testSymbolicLinks},
		{"full disk", testFullDisk},
		{"NFS outage", testNFSOutage},
		{"writers without an agent", testWritersWithoutAgent},
		{"lost node", testLostNodeByDefault},
		{"lost writer", testLostWriterWait},
		{"cancel without the file server", testCancelWithoutServer},
		{"reboot", testReboot},
		{"reboot without an agent", testRebootWithoutAgent},
		{"upgrade", testUpgrade},
	} {
		m.subtest(s.name, func(m machine) {
			m.awaitHealthy()
			s.test(m)
			m.awaitHealthy()
		})
	}
	m.run("sync")
}

func (m machine) subtest(name string, test func(machine)) {
	m.Run(name, func(t *testing.T) { test(machine{t, m.dir, m.api}) })
}

// lastNumber returns the number that a pattern's group captures in its last match.
func (m machine) lastNumber(text, pattern string) int {
	m.Helper()
	matches := regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1)
	if matches == nil {
		m.Fatalf("nothing matches %s in:\n%s", pattern, text)
	}
	n, err := strconv.Atoi(matches[len(matches)-1][1])
	m.must(err)
	return n
}

func (m machine) logJournalOnFailure() {
	if m.Failed() {
		console := m.read("console")
		journal, _ := m.try("journalctl --no-pager --lines 100 -u gangd -u nomad")
		m.Logf("console:\n%s\njournal:\n%s", console[max(0, len(console)-4000):], journal)
	}
}

func (m machine) requireText(what, text string, parts ...string) {
	m.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			m.Errorf("%s lacks %q:\n%s", what, part, text)
		}
	}
}

// call makes an API request with a timeout, because QEMU accepts connections even if the VM does not respond.
func call[T any](request func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	return request(ctx)
}

func (m machine) awaitNode(what string, match func(client.NodeStatus) bool) (n client.NodeStatus) {
	m.Helper()
	m.await("the node "+what, func() error {
		cluster, err := call(func(ctx context.Context) (client.Cluster, error) { return m.api.Cluster(ctx) })
		if i := slices.IndexFunc(cluster.Nodes, match); i >= 0 {
			n = cluster.Nodes[i]
			return nil
		}
		return fmt.Errorf("%+v (%v)", cluster.Nodes, err)
	})
	return n
}

func (m machine) awaitHealthy() {
	m.Helper()
	m.awaitNode("is ready", func(n client.NodeStatus) bool { return n.State == "ready" })
	m.await("doctor finds no problem", func() error {
		report, err := call(m.api.Diagnose)
		if len(report.Findings) > 0 {
			return fmt.Errorf("%+v", report.Findings)
		}
		return err
	})
}

// submit submits a gang of one GPU, and cancels it at the end of the test.
func (m machine) submit(name, attributes string) string {
	m.Helper()
	m.write("/root/"+name+".hcl", fmt.Sprintf("gang %q {\ngpus = 1\n%s\n}", name, attributes))
	id := m.run("gangd submit -detach " + name + ".hcl 2>/tmp/stderr || { cat /tmp/stderr; false; }")
	m.Cleanup(func() {
		_, _ = call(func(ctx context.Context) (client.Gang, error) { return m.api.Cancel(ctx, id) }) // most gangs have ended already
	})
	return id
}

// submitScript submits a gang that runs a bash script.
func (m machine) submitScript(name, template, script, attributes string) string {
	m.Helper()
	m.write("/root/"+name+".sh", script)
	return m.submit(name, fmt.Sprintf("template = %q\ncommand = \"bash\"\nargs = [\"%s.sh\"]\nfiles = [\"%[2]s.sh\"]\n%s", template, name, attributes))
}

// startCountingGang submits a gang that runs testdata/count.sh, and returns its ID once the program has started.
func (m machine) startCountingGang(name, template, attributes string) string {
	m.Helper()
	script, err := os.ReadFile("testdata/count.sh")
	m.must(err)
	id := m.submitScript(name, template, string(script), attributes)
	m.awaitLog(id, "attempt 1 starts")
	return id
}

// finishCountingGang tells a gang from startCountingGang to finish, and waits for its success.
func (m machine) finishCountingGang(id string) client.Gang {
	m.Helper()
	m.run("touch /run/finish-" + id)
	return m.awaitState(id, client.Succeeded)
}

// awaitGang waits until the gang meets a condition, and fails the test if it ends first.
func (m machine) awaitGang(id, what string, match func(client.Gang) bool) (g client.Gang) {
	m.Helper()
	m.await(id+" "+what, func() (err error) {
		g, err = call(func(ctx context.Context) (client.Gang, error) { return m.api.Gang(ctx, id) })
		if err != nil || match(g) {
			return err
		}
		err = fmt.Errorf("the gang is %s in attempt %d (%s%s), after %+v", g.State, g.Attempt, g.Why, g.Reason, g.Attempts)
		if g.State.Terminal() {
			m.Fatalf("waiting until %s %s: %v\n%s", id, what, err, m.run("gangd logs "+id+" || true"))
		}
		return err
	})
	return g
}

func (m machine) awaitState(id string, state client.State) client.Gang {
	m.Helper()
	return m.awaitGang(id, "is "+string(state), func(g client.Gang) bool { return g.State == state })
}

// awaitLog waits until the latest attempt's output contains text, and returns the output.
func (m machine) awaitLog(id, text string) (log string) {
	m.Helper()
	m.awaitGang(id, "prints "+text, func(client.Gang) bool {
		log, _ = call(func(ctx context.Context) (log string, err error) { // cheaper than the CLI in the VM
			for line, err := range m.api.Logs(ctx, id, client.LogQuery{}, false) {
				if err != nil {
					return "", err
				}
				log += line.Text + "\n"
			}
			return log, nil
		})
		return strings.Contains(log, text)
	})
	return log
}

// requireUndisturbed requires that a gang is in its first attempt, or ended in it.
func (m machine) requireUndisturbed(g client.Gang) {
	m.Helper()
	if g.Attempt != 1 {
		m.Errorf("%s is in attempt %d, want 1: %+v", g.ID, g.Attempt, g.Attempts)
	}
}
