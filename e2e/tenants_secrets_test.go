package e2e

import (
	"crypto/rand"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

// envTemplate prints HF_TOKEN in lower case, which shows that it arrived without logging the value itself.
const envTemplate = `job "env" {
  type = "batch"
  parameterized {
    payload       = "forbidden"
    meta_required = ["gangd_lane"]
  }
  group "member" {
    restart {
      attempts = 0
      mode     = "fail"
    }
    reschedule {
      attempts  = 0
      unlimited = false
    }
    task "env" {
      driver = "gang"
      user   = "nobody"
      config {
        command         = "/bin/sh"
        args            = ["-c", "echo $HF_TOKEN | tr A-Z a-z; sleep 600"]
        protocol        = "none"
        allow_overrides = ["env"]
      }
    }
  }
}`

// testSecretsReachOnlyRanks runs a gang with secret_env, and looks for the value everywhere else.
func testSecretsReachOnlyRanks(t *testing.T, c *testCluster) {
	c.run("nomad", "job", "run", "-detach", c.writeFile("secret.nomad.hcl", envTemplate))
	secret := rand.Text()
	user := *c
	user.env = append(slices.Clone(c.env), "GANGD_VAR_token="+secret)
	id := user.submit(`variable "token" {}
gang "secret" {
  template   = "env"
  gpus       = 1
  secret_env = { HF_TOKEN = var.token }
}`)
	c.awaitFirstAttemptLog(id, strings.ToLower(secret))
	requireSubstrings(t, c.run("gangd", "status", string(id)), "HF_TOKEN")
	places := map[string]string{
		"the status":    c.run("gangd", "status", "-json", string(id)),
		"the Nomad job": c.run("nomad", "job", "inspect", c.status(id).Lanes[0].Job),
	}
	c.run("gangd", "cancel", string(id))
	c.awaitState(id, waitTimeout, gang.Cancelled)
	c.eventually(waitTimeout, "the value leaves Consul", func() string {
		return missingUnless(!strings.Contains(c.run("consul", "kv", "get", "-recurse", "gangd/"), secret), "the secret is still stored")
	})
	places["the agents' output"] = c.agentOutput()
	for place, text := range places {
		if strings.Contains(text, secret) {
			t.Errorf("%s has the secret", place)
		}
	}
}
