package vm

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
)

const (
	// guestIP is the VM's address in QEMU's user network.
	guestIP = "10.0.2.15"
	// waitTimeout only ends a test that hangs. Durations that matter are measured by the VM's clock.
	waitTimeout = 15 * time.Minute
)

// machine is a running VM, bound to one test. Its directory holds the disks, the console's output, QEMU's pid, and an
// ssh script.
type machine struct {
	*testing.T
	dir string
	api *connection
}

// connection is shared by all tests of a machine, because an installation replaces the credentials.
type connection struct{ *client.Client }

// startMachine boots a VM in dir, unless one is running there. Without keep, the VM is killed when the test ends.
func startMachine(t *testing.T, image, dir string, keep bool) machine {
	m := machine{T: t, dir: dir, api: new(connection)}
	if exec.Command(m.path("ssh"), "true").Run() != nil {
		m.boot(image, keep)
	}
	return m
}

// connect gives the API client the installation's CA and operator token.
func (m machine) connect() {
	block, _ := pem.Decode([]byte(m.run("cat " + secretsDir + "/ca.pem")))
	if block == nil {
		m.Fatal("ca.pem has no certificate")
	}
	ca, err := x509.ParseCertificate(block.Bytes)
	m.must(err)
	roots := x509.NewCertPool()
	roots.AddCert(ca)
	laterInVM := func() time.Time { return ca.NotBefore.Add(24 * time.Hour) } // the VM's clock drifts from the host's
	m.api.Client, err = client.New(client.Config{
		Address:      m.read("api"),
		Token:        m.run("cat " + secretsDir + "/operator.token"),
		TLS:          &tls.Config{RootCAs: roots, ServerName: guestIP, Time: laterInVM},
		RetryTimeout: -1,
	})
	m.must(err)
}

func (m machine) boot(image string, keep bool) {
	m.must(os.MkdirAll(m.dir, 0o700))
	if _, err := os.Stat(m.path("disk")); err != nil {
		m.onHost("cp", "--sparse=always", filepath.Join(image, "disk"), m.path("disk"))
		m.onHost("truncate", "--size=1G", m.path("alloc"), m.path("transfer"))
	}
	sshPort, apiPort := m.freePort(), m.freePort()
	m.must(os.WriteFile(m.path("api"), fmt.Append(nil, "https://127.0.0.1:", apiPort), 0o600))
	m.must(os.WriteFile(m.path("ssh"), fmt.Appendf(nil, `#!/bin/sh
exec ssh -F none -i '%s/key' -p %d -o BatchMode=yes -o LogLevel=error -o ConnectTimeout=20 -o ServerAliveInterval=30 \
	-o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -o KexAlgorithms=curve25519-sha256 \
	-o ControlMaster=auto -o ControlPersist=600 -o ControlPath='%s' root@127.0.0.1 "$@"
`, image, sshPort, m.path("control")), 0o700))

	// With -icount, the VM's clock counts instructions, so a busy host causes no timeouts. That allows only one CPU.
	qemu := exec.Command("qemu-system-x86_64", "-accel", "tcg", "-icount", "shift=1", "-rtc", "clock=vm", "-m", "4096",
		"-nodefaults", "-display", "none", "-serial", "file:"+m.path("console"), "-pidfile", m.path("pid"), "-device", "virtio-rng-pci",
		"-kernel", filepath.Join(image, "vmlinuz"), "-initrd", filepath.Join(image, "initrd.img"),
		"-append", "root=/dev/vda rw console=ttyS0 net.ifnames=0 no_timer_check mitigations=off init_on_alloc=0 norandmaps",
		"-nic", fmt.Sprintf("user,model=virtio-net-pci,restrict=on,hostfwd=tcp:127.0.0.1:%d-:22,hostfwd=tcp:127.0.0.1:%d-:4750", sshPort, apiPort))
	for _, disk := range []string{"disk", "alloc", "transfer"} { // vda to vdc
		qemu.Args = append(qemu.Args, "-drive", "if=virtio,format=raw,cache=unsafe,file="+m.path(disk))
	}
	log, err := os.Create(m.path("qemu.log"))
	m.must(err)
	defer log.Close()
	qemu.Stdout = log
	qemu.Stderr = log
	qemu.SysProcAttr = (&syscall.SysProcAttr{Setsid: true})
	if !keep {
		qemu.SysProcAttr.Pdeathsig = syscall.SIGKILL
	}
	m.must(qemu.Start())
	exited := make(chan struct{})
	go func() {
		_ = qemu.Wait()
		close(exited)
	}()
	if !keep {
		m.Cleanup(func() {
			_ = qemu.Process.Kill()
			<-exited
		})
	}
	m.await("the VM boots", func() error {
		select {
		case <-exited:
			m.Fatalf("QEMU exited: %s", m.read("qemu.log"))
		default:
		}
		_, err := m.try("true")
		return err
	})
}

func (m machine) freePort() int {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	m.must(err)
	defer l.Close()
	return l.Addr().(*net.TCPAddr).Port
}

func (m machine) path(name string) string { return filepath.Join(m.dir, name) }

func (m machine) read(name string) string {
	content, err := os.ReadFile(m.path(name))
	m.must(err)
	return string(content)
}

func (m machine) must(err error) {
	m.Helper()
	if err != nil {
		m.Fatal(err)
	}
}

func (m machine) onHost(argv ...string) {
	m.Helper()
	if out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput(); err != nil {
		m.Fatalf("%v: %v\n%s", argv, err, out)
	}
}

// try runs a bash script as root in the VM, and returns its output.
func (m machine) try(script string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout) // not the test's context, so that it works in cleanups
	defer cancel()
	cmd := exec.CommandContext(ctx, m.path("ssh"), "bash")
	cmd.Stdin = strings.NewReader("set -a; . /etc/environment; set +a -euo pipefail\n{\n" + script + "\n} </dev/null")
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s\n%w\n%s", script, err, out)
	}
	return strings.TrimSpace(string(out)), err
}

func (m machine) run(script string) string {
	m.Helper()
	out, err := m.try(script)
	m.must(err)
	return out
}

func (m machine) write(path, content string) {
	m.Helper()
	m.run(fmt.Sprintf("install -D -m 644 /dev/stdin '%s' <<'END_OF_FILE'\n%s\nEND_OF_FILE", path, content))
}

// upload copies a file into the VM through a disk, because emulated SSH is slow.
func (m machine) upload(from, to string) {
	source, err := os.Open(from)
	m.must(err)
	defer source.Close()
	disk, err := os.OpenFile(m.path("transfer"), os.O_WRONLY, 0)
	m.must(err)
	defer disk.Close()
	size, err := io.Copy(disk, source)
	m.must(err)
	m.run(fmt.Sprintf("dd if=/dev/vdc of='%s' bs=4M count=%d iflag=count_bytes status=none", to, size))
}

// await polls until check returns nil.
func (m machine) await(what string, check func() error) {
	m.Helper()
	for deadline := time.Now().Add(waitTimeout); ; {
		began := time.Now()
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			m.Fatalf("timed out waiting until %s: %v", what, err)
		}
		time.Sleep(time.Second + min(2*time.Since(began), 5*time.Second)) // leaves most of the emulated CPU to the cluster
	}
}

// retryUntilSuccess repeats a script until it succeeds, and returns its output.
func (m machine) retryUntilSuccess(script string) (out string) {
	m.Helper()
	m.await("a command succeeds", func() (err error) {
		out, err = m.try(script)
		return err
	})
	return out
}

// requireWithin fails the test if do takes longer than limit by the VM's clock.
func (m machine) requireWithin(limit time.Duration, what string, do func()) {
	m.Helper()
	uptime := func() time.Duration { return m.seconds(m.run("read -r up _ </proc/uptime; echo $up")) }
	began := uptime()
	do()
	if took := uptime() - began; took > limit {
		m.Errorf("%s took %v, want at most %v", what, took, limit)
	} else {
		m.Logf("%s took %v", what, took)
	}
}

func (m machine) seconds(number string) time.Duration {
	m.Helper()
	s, err := strconv.ParseFloat(number, 64)
	m.must(err)
	return time.Duration(s * float64(time.Second)).Round(10 * time.Millisecond)
}
