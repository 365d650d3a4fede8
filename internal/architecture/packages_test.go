package architecture

import (
	"os/exec"
	"strings"
	"testing"
)

// bareHost runs .tools/packages on a host that has apt-get, and the service $EXISTING. It prints
// the commands that would change a service.
const bareHost = `
PATH=/nonexistent
command() { [[ $2 == apt-get ]]; }
sudo() { "${@:2}"; }
apt-get() { :; }
env() { return "$INSTALL_STATUS"; }
systemctl() { [[ $2 == "$EXISTING" ]]; }
invoke-rc.d() { echo "$*"; }
update-rc.d() { echo "$*"; }
source ../../.tools/packages test
`

func TestInstalledPackagesLeaveNoService(t *testing.T) {
	for _, c := range []struct{ existing, status string }{{"", "0"}, {"prometheus", "0"}, {"", "100"}} {
		cmd := exec.Command("bash", "-c", bareHost)
		cmd.Env = []string{"EXISTING=" + c.existing, "INSTALL_STATUS=" + c.status}
		out, err := cmd.CombinedOutput()
		if (err == nil) != (c.status == "0") {
			t.Errorf("%+v: %v\n%s", c, err, out)
		}
		for _, service := range []string{"nginx", "prometheus"} {
			if strings.Contains(string(out), service+" stop\n"+service+" disable\n") != (service != c.existing) {
				t.Errorf("%+v: wrong commands for %s:\n%s", c, service, out)
			}
		}
	}
}
