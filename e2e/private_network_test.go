package e2e

import (
	"flag"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
)

const privateNetworkVariable = "GANGD_E2E_PRIVATE_NETWORK"

// inPrivateNetwork runs a top-level test again in a new network namespace, whose interface eth0 has no outside
// connection. It returns true in that run. In the original run it reports the result and returns false, and the
// caller must return.
func inPrivateNetwork(t *testing.T) bool {
	if os.Getenv(privateNetworkVariable) != "" {
		setup := exec.Command("ip", "-batch", "-")
		setup.Stdin = strings.NewReader("link set lo up\nlink add eth0 type veth peer name peer0\nlink set eth0 up\nlink set peer0 up\naddress add 192.0.2.1/24 dev eth0\n")
		if out, err := setup.CombinedOutput(); err != nil {
			t.Fatalf("set up the network: %v: %s", err, out)
		}
		return true
	}
	pattern := "^" + t.Name() + "$"
	if _, subtests, selected := strings.Cut(flag.Lookup("test.run").Value.String(), "/"); selected {
		pattern += "/" + subtests
	}
	customFlags := slices.DeleteFunc(slices.Clone(os.Args[1:]), func(arg string) bool { return strings.HasPrefix(arg, "-test.") })
	cmd := exec.Command(os.Args[0], append([]string{"-test.v", "-test.run=" + pattern, "-test.timeout=30m"}, customFlags...)...)
	cmd.Env = append(os.Environ(), privateNetworkVariable+"=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	if err != nil || !strings.Contains(string(out), "--- PASS: "+t.Name()+"/") {
		t.Errorf("the run in a network namespace did not pass: %v", err)
	}
	return false
}
