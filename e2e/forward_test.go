package e2e

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// forwarding is a running `gangd forward`.
type forwarding struct {
	t     testing.TB
	cmd   *exec.Cmd
	lines *bufio.Scanner // scans both stdout and stderr
}

func (c *testCluster) startForward(args ...string) *forwarding {
	ctx, cancel := context.WithTimeout(c.t.Context(), 5*time.Minute)
	c.t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, filepath.Join(c.bin, "gangd"), append([]string{"forward"}, args...)...)
	cmd.Env = c.env
	output, err := cmd.StdoutPipe()
	must(c.t, err)
	cmd.Stderr = cmd.Stdout
	must(c.t, cmd.Start())
	return &forwarding{c.t, cmd, bufio.NewScanner(output)}
}

// await skips to the next output line that contains the text.
func (f *forwarding) await(text string) (line string) {
	f.t.Helper()
	for f.lines.Scan() {
		f.t.Log(f.lines.Text())
		if strings.Contains(f.lines.Text(), text) {
			return f.lines.Text()
		}
	}
	f.t.Fatalf("gangd forward ended without saying %q: %v", text, f.cmd.Wait())
	return ""
}

// awaitAddress returns the host and port of the printed URL.
func (f *forwarding) awaitAddress() string {
	f.t.Helper()
	return regexp.MustCompile(`127\.0\.0\.1:\d+`).FindString(f.await("http://127.0.0.1:"))
}

// registerSleepingTemplate registers a copy of jobspecs/custom whose gangs sleep. edits are pairs of old and new text.
func (c *testCluster) registerSleepingTemplate(name string, edits ...string) {
	custom, err := os.ReadFile(filepath.Join(c.root, "jobspecs/custom/custom.nomad.hcl"))
	must(c.t, err)
	edits = append(edits, `job "custom"`, fmt.Sprintf("job %q", name), `"id"]`, `"exec sleep 600"]`, "14336", "0")
	c.run("nomad", "job", "run", "-detach", c.writeFile(name+".nomad.hcl", strings.NewReplacer(edits...).Replace(string(custom))))
	c.t.Cleanup(func() { c.run("nomad", "job", "stop", "-purge", "-detach", name) })
}

func (c *testCluster) submitToTemplate(template, name, attributes string) string {
	file := c.writeFile(name+".hcl", fmt.Sprintf("gang %q {\ntemplate = %q\n%s\n}", name, template, attributes))
	id := strings.TrimSpace(c.run("gangd", "submit", "-detach", file))
	c.t.Cleanup(func() { _, _ = c.tryRun("gangd", "cancel", id) })
	return id
}

// rankServer replies once its client has half-closed the connection.
const rankServer = `
import os, socket, sys
server = socket.create_server((sys.argv[1], int(sys.argv[2])))
print("listening", flush=True)
while True:
    with server.accept()[0] as peer:
        peer.sendall(peer.makefile("rb").read() + b" from rank " + os.environ["RANK"].encode())
`

func sendAndHalfClose(address, request string) (reply string, _ error) {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(waitTimeout))
	_, _ = io.WriteString(conn, request) // if the write fails, the read below fails too
	_ = conn.(*net.TCPConn).CloseWrite()
	data, err := io.ReadAll(conn)
	return string(data), err
}

// testForwardsOwnPorts checks that gangd forward reaches only the chosen member's server. It uses one port number for
// three servers: the test's, and one in each member of a gang.
func testForwardsOwnPorts(t *testing.T, c *testCluster) {
	c.registerSleepingTemplate("forward")
	owner := c.tenant("forwarder")
	id := owner.submitToTemplate("forward", "served", "gpus = 2\ngpus_per_node = 1\nreuse = \"never\"")
	foreign, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer foreign.Close()
	port := fmt.Sprint(foreign.Addr().(*net.TCPAddr).Port)
	serve := func(member, host string) {
		cmd := owner.execCommand(nil, id, "-member", member, "--", "python3", "-c", rankServer, host, port)
		output, err := cmd.StdoutPipe()
		must(t, err)
		cmd.Stderr = cmd.Stdout
		must(t, cmd.Start())
		if line, _ := bufio.NewReader(output).ReadString('\n'); line != "listening\n" {
			t.Fatalf("the server of member %s did not start: %s", member, line)
		}
	}

	f := owner.startForward(id, port, "-member", "1")
	address := f.awaitAddress()
	f.await("outside the gang")
	serve("0", "127.0.0.2") // a server in a neighboring lane of the same Unix user
	if reply, _ := sendAndHalfClose(address, "hello"); reply != "" {
		t.Errorf("another process answered %q", reply)
	}
	f.await("connection refused: a process outside the gang")
	_, err = c.tenantUser("onlooker").api.Forward(t.Context(), id, client.ForwardRequest{Port: foreign.Addr().(*net.TCPAddr).Port})
	if client.ErrorCode(err) != client.CodeNotFound {
		t.Errorf("forward with another tenant's token: got %v, want not found", err)
	}

	serve("1", "127.0.0.3")
	var requests errgroup.Group
	for i := range 50 {
		requests.Go(func() error {
			reply, err := sendAndHalfClose(address, fmt.Sprint(i))
			if reply != fmt.Sprint(i, " from rank 1") {
				return fmt.Errorf("connection %d got %q: %v", i, reply, err)
			}
			return nil
		})
	}
	must(t, requests.Wait())
	otherUser := exec.Command("bash", "-c", `cat <"/dev/tcp/${0/://}"`, address)
	otherUser.Dir = "/"
	otherUser.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: otherUserID, Gid: otherUserID}}
	must(t, otherUser.Run())
	f.await("Refused a connection: it comes from another user")
	requireSubstrings(t, c.agentOutput(),
		fmt.Sprintf(`"event":"started","gang":%q,"attempt":1,"member":1,"port":%s`, id, port),
		fmt.Sprintf(`"event":"denied","gang":%q,"member":0,"port":%s,"error":"no such gang"`, id, port))

	owner.run("gangd", "cancel", id)
	f.await("has ended")
	must(t, f.cmd.Wait())
	c.awaitState(gang.ID(id), waitTimeout, gang.Cancelled)
	owner.requireRefusal([]string{"forward", id, port}, "requires a running gang")
}
