package e2e

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

// leakingScript prints TOKEN in pieces, in a progress bar and, after SIGHUP, as its last line.
const leakingScript = `
trap 'printf "\nKeyError: $TOKEN" >&2; exit 1' HUP
printf 'pieces ' >&2
for piece in $(echo "$TOKEN" | fold -w 9); do
	printf "$piece" >&2
	sleep 0.3
done
printf "\n\r10%% $TOKEN\r20%% $TOKEN" >&2
while :; do sleep 0.1; done
`

// testSecretsAreMasked makes a gang print its secret and fail, and searches for the value wherever output or failure
// reasons appear.
func testSecretsAreMasked(t *testing.T, c *testCluster) {
	custom, err := os.ReadFile(filepath.Join(c.root, "jobspecs/custom/custom.nomad.hcl"))
	must(t, err)
	template := strings.NewReplacer(`job "custom"`, `job "leaky"`, "14336", "0").Replace(string(custom))
	defer c.run("nomad", "job", "stop", "-purge", "-detach", "leaky")
	c.run("nomad", "job", "run", "-detach", c.writeFile("leaky.nomad.hcl", template))
	c.run("gangd", "token", "create", "-role", "viewer", "-out", filepath.Join(c.dir, "viewer"))
	secret := rand.Text()
	owner := c.tenant("leaky")
	owner.env = append(slices.Clone(owner.env), "GANGD_VAR_token="+secret)
	receiver := owner.receiveEndings(t)
	receiver.open()

	id := owner.submit(fmt.Sprintf(`variable "token" {}
gang "leaky" {
  template      = "leaky"
  gpus          = 1
  infra_retries = 0
  command       = "sh"
  args          = ["-c", %q]
  secret_env    = { TOKEN = var.token }
}`, leakingScript))
	owner.awaitFirstAttemptLog(id, "20% ***")
	allocation := c.status(id).Lanes[0].Allocation
	awaitNomadOutput := func(text string, args ...string) {
		c.eventually(waitTimeout, "Nomad shows "+text, func() string {
			out := c.run("nomad", append([]string{"alloc"}, args...)...)
			return missingUnless(strings.Contains(out, text), "the output is: %s", out)
		})
	}
	awaitNomadOutput("pieces ***", "logs", "-stderr", allocation)
	c.run("nomad", "alloc", "signal", "-s", "SIGHUP", allocation)
	c.awaitState(id, waitTimeout, gang.Failed)
	owner.awaitFirstAttemptLog(id, "KeyError: ***")
	awaitNomadOutput("KeyError: ***", "logs", "-stderr", allocation)
	awaitNomadOutput("exited with code 1", "status", allocation)
	c.eventually(waitTimeout, "the webhook reports the gang's end", func() string {
		return missingUnless(strings.Contains(receiver.received(), "exited with code 1"), "no event has the exit code")
	})

	status := owner.run("gangd", "status", "-json", string(id))
	requireSubstrings(t, status, "(its last line: KeyError: ***)")
	viewerStatus, err := c.runWithToken("viewer", "status", "-json", string(id))
	must(t, err)
	viewerList, err := c.runWithToken("viewer", "status", "-json")
	must(t, err)
	withoutLogs := map[string]string{
		"the viewer's status": viewerStatus,
		"the viewer's list":   viewerList,
		"the task events":     c.run("nomad", "alloc", "status", "-json", allocation),
	}
	for place, text := range withoutLogs {
		if strings.Contains(text, "KeyError") || strings.Contains(text, secret) {
			t.Errorf("%s quotes the log:\n%s", place, text)
		}
	}

	places := map[string]string{
		"the status":         status,
		"the log":            owner.run("gangd", "logs", string(id)),
		"the webhook":        receiver.received(),
		"Nomad's log":        c.run("nomad", "alloc", "logs", "-stderr", allocation),
		"the agents' output": c.agentOutput(),
	}
	files, err := filepath.Glob(filepath.Join(c.dir, "logs", "*.log"))
	must(t, err)
	for _, file := range files {
		text, err := os.ReadFile(file)
		must(t, err)
		places[file] = string(text)
	}
	for place, text := range places {
		if strings.Contains(text, secret[:9]) {
			t.Errorf("%s has the secret", place)
		}
	}
}
