package e2e

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

// otherUserID is a Unix user who is unrelated to the cluster.
const otherUserID = 65533

// TestCoreDevWithSudo follows a user who starts `sudo gangd dev -data-dir` on a shared server.
func TestCoreDevWithSudo(t *testing.T) {
	waitInQueue(t)
	i := newInstallation(t, installPort)
	sudo := *i
	sudo.asRoot = true
	sudo.env = []string{"HOME=" + t.TempDir(), fmt.Sprint("SUDO_UID=", nobodyID)}
	dataDir := filepath.Join(t.TempDir(), "my data")
	sudo.shell = "umask 077" // sudo keeps its caller's umask
	dev, banner := sudo.startDev("-nodes", "1", "-data-dir", dataDir)

	i.run(i.asUser("gangd", "run", "-project=", "-name", "done", "--", "sh", "-c", "echo weights >model.pt"))
	i.run(i.withTokens("nomad", "job", "run", "-var", "park_mib=64", "../usr/share/gangd/jobspecs/ddim/ddim.nomad.hcl"))
	const saves = `cd "$GANGD_CHECKPOINT_DIR"; if [ -e step ]; then echo resumed; exit; fi
		trap 'echo 1 >step; exit' TERM USR1; echo waiting; while sleep 0.1; do :; done`
	i.run(i.asUser("gangd", "run", "-project=", "-name", "long", "-checkpoint", "-detach", "--", "sh", "-c", saves))
	follower := i.asUser("gangd", "wait", "long")
	must(t, follower.Start())
	i.awaitLog("long", "waiting")
	i.checkOnlyTheOwnerIsAdmitted(banner)
	if report := i.run(i.asUser("gangd", "doctor")); strings.Contains(report, "tenant") || strings.Contains(report, "token") {
		t.Errorf("doctor warns the owner of a private cluster:\n%s", report)
	}
	i.run(i.asUser("gangd", "token", "create", "-tenant", "colleague"))
	(&testCluster{t: t}).eventually(waitTimeout, "doctor recommends tenant limits", func() string {
		report := i.run(i.asUser("gangd", "doctor"))
		return missingUnless(strings.Contains(report, "every tenant may"), "the output is %s", report)
	})

	earlier := i.credentials()
	must(t, syscall.Kill(-dev.Process.Pid, syscall.SIGINT))
	must(t, dev.Wait())
	dev, _ = sudo.startDev("-nodes", "1", "-data-dir", dataDir)
	i.run(i.asUser("gangd", "download", "done", "results"))
	requireSubstrings(t, i.run(i.asUser("cat", "results/model.pt")), "weights")
	requireSubstrings(t, i.run(i.withTokens("nomad", "job", "inspect", "ddim")), "64MiB")
	for _, command := range []string{"gangd nodes", "nomad node status", "consul kv get gangd/epoch"} {
		if out, err := i.asUser("sh", "-c", earlier.Exports()+command).CombinedOutput(); err == nil {
			t.Errorf("%s accepts a token of the earlier run:\n%s", command, out)
		}
	}
	i.awaitLog("long", "resumed")
	if err := follower.Wait(); err != nil {
		t.Errorf("gangd wait did not outlast the restart: %v", err)
	}
	must(t, dev.Process.Signal(syscall.SIGTERM))
	must(t, dev.Wait())
}

func (i *installation) awaitLog(gang, text string) {
	i.t.Helper()
	(&testCluster{t: i.t}).eventually(waitTimeout, gang+" prints "+text, func() string {
		log, _ := i.asUser("gangd", "logs", gang).CombinedOutput() // the gang has no log until it starts
		return missingUnless(strings.Contains(string(log), text), "the log is %s", log)
	})
}

// checkOnlyTheOwnerIsAdmitted accesses a running `gangd dev` as its owner, as another user and as a job. Only the
// owner may succeed.
func (i *installation) checkOnlyTheOwnerIsAdmitted(banner string) {
	t := i.t
	credentials := i.credentials()
	requireSubstrings(t, banner, i.address()+"/ui/#token="+credentials.GangdToken)
	i.run(i.withTokens("sh", "-ec", "gangd nodes; nomad node status; consul kv get gangd/epoch"))
	requireTokens(t, i.port)

	for _, command := range [][]string{{"gangd", "nodes"}, {"gangd", "dev", "-env", "-base-port", fmt.Sprint(i.port)}} {
		out, err := i.asOtherUser(command...).CombinedOutput()
		if err == nil || !strings.Contains(string(out), "belongs to nobody") {
			t.Errorf("%v as another user: got %v, want a refusal\n%s", command, err, out)
		}
	}

	job := fmt.Sprintf("env; ! GANGD_ADDR=%s gangd nodes", i.address())
	must(t, os.Mkdir(i.dir+"/home/caller", 0o755))
	must(t, os.Link(i.dir+"/usr/bin/gangd", i.dir+"/home/caller/gangd"))
	printed := i.run(i.asUser("gangd", "run", "-project", "caller", "--", "sh", "-c", "PATH=$PWD:$PATH; "+job))
	requireSubstrings(t, printed, "a token is required")

	must(t, os.WriteFile(i.dir+"/home/caller/dev.log", []byte(banner), 0o644))
	if out, err := i.asUser("gangd", "run", "-project", "caller", "--", "true").CombinedOutput(); err == nil || !strings.Contains(string(out), "dev.log") {
		t.Errorf("a project that contains the cluster's token: got %v, want a refusal that names dev.log\n%s", err, out)
	}

	logs := regexp.MustCompile(`Logs: +(\S+)`).FindStringSubmatch(banner)[1]
	printed += i.readAsOtherUser(filepath.Dir(logs))
	for _, secret := range []string{credentials.GangdToken, credentials.NomadToken, credentials.ConsulToken, "PRIVATE KEY"} {
		if strings.Contains(printed, secret) {
			t.Errorf("%s is in a job's environment, or in a file that another user can read", secret)
		}
	}
}

func (i *installation) asOtherUser(argv ...string) *exec.Cmd {
	cmd := i.asUser(argv...)
	cmd.Dir = "/"
	cmd.SysProcAttr.Credential = &syscall.Credential{Uid: otherUserID, Gid: nobodyID} // users often share a group
	return cmd
}

// readAsOtherUser returns the content of every file below dir that another user can read by its path.
func (i *installation) readAsOtherUser(dir string) string {
	argv := []string{"cat"}
	must(i.t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			argv = append(argv, path)
		}
		return nil // files of running lanes come and go
	}))
	text, err := i.asOtherUser(argv...).Output()
	if _, denied := errors.AsType[*exec.ExitError](err); !denied {
		i.t.Errorf("another user can read every file: %v", err)
	}
	return string(text)
}

// requireTokens requires that a cluster's servers refuse a client without credentials, on each of their ports.
func requireTokens(t testing.TB, base int) {
	t.Helper()
	const job = `{"Job": {"ID": "anonymous", "Type": "batch", "Datacenters": ["none"],
		"TaskGroups": [{"Name": "g", "Tasks": [{"Name": "t", "Driver": "raw_exec", "Config": {"command": "id"}}]}]}}`
	for _, r := range []struct {
		offset             int
		method, path, body string
	}{
		{0, "GET", "/v1/kv/gangd/epoch", ""},
		{0, "PUT", "/v1/kv/gangd/anonymous", "1"},
		{10, "POST", "/v1/jobs", job},
		{10, "GET", "/v1/nodes", ""},
		{50, "POST", "/v1/jobs", job},
		{150, "GET", "/v1/gangs", ""},
	} {
		url := fmt.Sprintf("http://127.0.0.1:%d%s", base+r.offset, r.path)
		request, err := http.NewRequest(r.method, url, strings.NewReader(r.body))
		must(t, err)
		response, err := http.DefaultClient.Do(request)
		must(t, err)
		response.Body.Close()
		if response.StatusCode != http.StatusUnauthorized && response.StatusCode != http.StatusForbidden {
			t.Errorf("%s %s without a token: got %s, want 401 or 403", r.method, url, response.Status)
		}
	}
	requireClientCertificate(t, base+2, consulTLSByte)
	requireClientCertificate(t, base+11, nomadTLSByte)
}

// The first byte of an RPC connection selects its protocol.
const (
	consulTLSByte = 3
	nomadTLSByte  = 4
)

// requireClientCertificate requires that a server's RPC port, which also carries Raft, refuses TLS without a certificate.
func requireClientCertificate(t testing.TB, port int, tlsByte byte) {
	t.Helper()
	conn, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", port))
	must(t, err)
	defer conn.Close()
	must(t, conn.SetDeadline(time.Now().Add(waitTimeout)))
	_, err = conn.Write([]byte{tlsByte})
	must(t, err)
	_, err = tls.Client(conn, &tls.Config{InsecureSkipVerify: true}).Read(make([]byte, 1))
	if err == nil || !strings.Contains(err.Error(), "certificate") {
		t.Errorf("port %d without a certificate: got %v, want a certificate error", port, err)
	}
}
