package task

import (
	"maps"
	"os"
	"regexp"
)

// credentialName matches variables such as HF_TOKEN, PGPASSWORD and WANDB_API_KEY, but not
// TOKENIZERS_PARALLELISM or NCCL_IB_PKEY.
var credentialName = regexp.MustCompile(`(?i)(TOKEN|SECRET|PASSWORD|PASSWD|CREDENTIALS?|CONNECTION_STRING|(^|_|API)KEY|(^|_)(AUTH|PASS)|_PWD)(_|$)`)

// dropAgentSecrets withholds the node's credentials from a lane that runs tenants' code. Nomad adds its own
// environment to a task's, and filters only a few names. This plugin has inherited the same values.
func dropAgentSecrets(env map[string]string) {
	maps.DeleteFunc(env, func(name, value string) bool {
		return credentialName.MatchString(name) && value == os.Getenv(name)
	})
}
