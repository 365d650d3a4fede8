package jobspec

const (
	useSecretEnv   = "remove it, pass secrets in env, and list their names in the meta key gangd_secret_env"
	useLostAfter   = "remove it, and set the meta key gangd_lost_after"
	useFiles       = "remove it, and list local files in the meta key gangd_files, which puts them in local/"
	useRetries     = "gangd restarts the whole gang with its own backoff, and counts restarts without progress"
	usePort        = "remove it; `gangd status` shows the address of each port in the network block"
	noPrivileges   = "remove it; a gang runs as its tenant's user, without privileges on the host"
	useHostNetwork = "remove it; a gang uses the node's network"
)

// Alternatives maps each block or attribute that a gang cannot have to what to write instead.
var Alternatives = map[string]string{
	"action":                       "remove it, and use `gangd exec`",
	"artifact":                     useFiles + "; or download in the command",
	"cap_add":                      noPrivileges,
	"consul":                       "remove it; a gang has no Consul identity",
	"devices":                      "remove it; a gang gets its GPUs and the node's RDMA devices",
	"disconnect":                   useLostAfter,
	"dispatch_payload":             useFiles,
	"dns":                          useHostNetwork,
	"dns_servers":                  useHostNetwork,
	"extra_hosts":                  useHostNetwork,
	"hostname":                     useHostNetwork,
	"identity":                     "a gang has no workload identity; " + useSecretEnv,
	"lifecycle":                    "remove it; to run a step before the command, put that step in the meta key gangd_setup",
	"load":                         "remove it, and push the image to a registry",
	"max_client_disconnect":        useLostAfter,
	"max_run_duration":             "remove it, and set the meta key gangd_max_run",
	"migrate":                      "remove it, and set the meta key gangd_checkpoint to keep state across nodes",
	"multiregion":                  "remove it, and submit a gang in each region",
	"numa":                         "remove it; gangd binds ranks to the NUMA nodes of their GPUs",
	"periodic":                     "submit the gang from a periodic job with the gang driver (docs/guides/gangs.md)",
	"priority":                     "remove it, and set the meta key gangd_tier",
	"privileged":                   noPrivileges,
	"scaling":                      "remove it; count is the size of the gang",
	"secret":                       useSecretEnv,
	"service":                      usePort,
	"spread":                       "remove it; distinct_hosts gives each member its own node, and the meta key gangd_topology_require keeps them close",
	"sticky":                       "remove it, and set the meta key gangd_checkpoint to keep state across attempts",
	"stop_after_client_disconnect": useLostAfter,
	"vault":                        "a gang has no Vault identity; " + useSecretEnv,
}

// Substitutes maps each setting that a gang ignores to how gangd serves its purpose.
var Substitutes = map[string]string{
	"affinity":           "gangd chooses nodes by topology; a constraint is binding",
	"auth_soft_fail":     "only the tenant's image_credentials use the agent's credentials, and other images without an auth block are pulled anonymously",
	"cap_drop":           "root in a container keeps Docker's default capabilities, but only inside its user namespace; other tasks have none",
	"delay":              useRetries,
	"delay_function":     useRetries,
	"image_pull_timeout": "gangd pulls the image once, before it accepts the gang",
	"init":               "gangd reaps the gang's processes",
	"interval":           useRetries,
	"labels":             "label the gang with -label",
	"logging":            "gangd stores the output for `gangd logs`",
	"logs":               "gangd stores the output for `gangd logs`",
	"max_delay":          useRetries,
	"mbits":              "Nomad does not use it either",
	"namespace":          "the gang belongs to the token's tenant",
	"oom_score_adj":      "the template's value applies",
	"region":             "the gang runs in the cluster of GANGD_ADDR",
	"shm_size":           "only the member's memory limits /dev/shm",
	"shutdown_delay":     "a gang has no services to deregister",
	"size":               "the template's ephemeral_disk applies",
	"ui":                 "the gang appears in gangd's console",
	"ulimit":             "the limits of the node's Nomad client apply",
}
