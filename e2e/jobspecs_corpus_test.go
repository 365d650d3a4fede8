package e2e

import (
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

// hclBlock returns a block with one line for each attribute.
func hclBlock(header string, attributes ...string) string {
	return header + " {\n" + strings.Join(attributes, "\n") + "\n}\n"
}

func templateBlock(destination, data string, attributes ...string) string {
	return hclBlock("template", append(attributes, `destination = "`+destination+`"`, "data = <<DATA\n"+data+"\nDATA")...)
}

func dataMount(destination string) string {
	return hclBlock("volume_mount", `volume = "d"`, `destination = "`+destination+`"`)
}

var dataVolume = hclBlock(`volume "d"`, `type = "host"`, `source = "data"`, "read_only = true")

const (
	inData       = "cd ${NOMAD_ALLOC_DIR}/data; "
	untilStopped = "\nsleep 600 & echo ready; wait"

	printWorkerVariables = "env | grep -E '^(RANK=|WORLD_SIZE=|LOCAL_|ROLE_|TORCHELASTIC_|PET_)' | sort"
)

// comparedJobs is the corpus of testAgreesWithNomad. Each script prints only output that is the same in every run under Nomad.
var comparedJobs = []comparedJob{
	// Stopping and restarting.
	{name: "kill-timeout-long", outcome: gang.Cancelled, task: "kill_signal = \"SIGINT\"\nkill_timeout = \"20s\"",
		script: inData + `trap 'sleep 6; echo saved >model.pt; exit' INT` + untilStopped},
	{name: "kill-timeout-short", outcome: gang.Cancelled, task: "kill_signal = \"SIGHUP\"\nkill_timeout = \"500ms\"",
		script: `trap 'sleep 4; echo too late' HUP` + untilStopped},
	{name: "kill-signal", outcome: gang.Cancelled, task: `kill_signal = "SIGUSR2"`,
		script: `trap 'sleep 0.2; kill -0 $!; echo the child got no signal; exit' USR2` + untilStopped},
	{name: "kill-signal-default", outcome: gang.Cancelled, note: "a stop sends SIGTERM",
		script: `trap 'echo INT; exit' INT; trap 'echo TERM; exit' TERM` + untilStopped},
	{name: "restart-attempts", restarts: 1, outcome: gang.Failed, script: "echo run; exit 1"},
	{name: "restart-local", restarts: 1, note: "gangd_checkpoint", script: "[ -e local/state ] || { touch local/state; exit 1; }"},
	{name: "killed-by-signal", outcome: gang.Failed, script: "echo before; kill -KILL $$"},
	{name: "missing-command", outcome: gang.Failed, config: `command = "no-such-program"`},
	{name: "background-child", script: "sleep 600 & echo done"},

	// Files.
	{name: "alloc-data", script: inData + `mkdir -p a/b empty; echo weights >a/b/model.pt; ln -s a/b latest; : >run.sh; chmod +x run.sh; echo h >.hidden`},
	{name: "file-names", script: inData + `echo 1 >'epoch=1:loss (0.5)*é.pt'; echo 2 >./-x; ln ./-x hard; echo 3 >'a\b'`},
	{name: "data-recreated", note: "cannot be replaced", script: "cd ${NOMAD_ALLOC_DIR}; rm -rf data; mkdir data; echo weights >data/model.pt"},
	{name: "data-renamed-into", script: `echo weights >local/m; perl -e 'rename "local/m", "../alloc/data/m" or die $!'`},
	{name: "failed-output", outcome: gang.Failed, script: inData + "echo weights >model.pt; exit 3"},
	{name: "cancelled-output", outcome: gang.Cancelled, script: inData + "echo weights >model.pt" + untilStopped},
	{name: "outside-link", note: "without links to the outside", script: inData + "echo weights >model.pt; ln -s /etc/passwd debug.log"},
	{name: "task-directories", script: `[ "$(pwd -P)/local" = "$(cd $NOMAD_TASK_DIR; pwd -P)" ]
		for d in . local secrets tmp ../alloc ../alloc/tmp $NOMAD_SECRETS_DIR; do echo x >$d/f; cat $d/f; done; rm f local/f ../alloc/f`},
	{name: "exec-directories", driver: "exec", script: `for d in /local /secrets /alloc /alloc/tmp /alloc/data /tmp; do echo $d >$d/f; done
		cat local/f secrets/f alloc/f ${NOMAD_TASK_DIR}/f $NOMAD_ALLOC_DIR/f $NOMAD_SECRETS_DIR/f; echo x >alloc/data/relative; rm local/f alloc/f`},
	{name: "exec-variables", driver: "exec", note: "hold host paths", script: "echo ${NOMAD_TASK_DIR} $NOMAD_ALLOC_DIR $NOMAD_SECRETS_DIR"},
	{name: "exec-root", driver: "exec", note: "in the task directory and cannot create directories in /", script: "pwd; mkdir /work"},
	{name: "exec-script", driver: "exec", config: `command = "/local/run.sh"`,
		task: templateBlock("local/run.sh", "#!/bin/sh\ncat /local/input >/alloc/data/copy", `perms = "755"`) + templateBlock("local/input", "text")},
	{name: "volume", driver: "exec", group: dataVolume, task: dataMount("/data"), script: "cat /data/data; echo; mkdir /data/x 2>/dev/null || echo read-only"},
	{name: "volume-nested", driver: "exec", group: dataVolume, task: dataMount("/mnt/sets/a") + dataMount("/local/in"), script: "ls /mnt/sets/a local/in"},

	// Standard files.
	{name: "dev-stderr", script: "echo a >/dev/stderr; echo b >/dev/stdout; echo c | tee /dev/fd/2"},
	{name: "standard-input", script: "cat; cat /dev/stdin; [ -t 1 ] || echo no terminal; ls /proc/$$/fd/"},
	{name: "output-lines", script: `seq 2000; printf '\n  é\t\033[1mx \n\nno newline'`},

	// Commands.
	{name: "arguments", config: "command = \"printf\"\n" + `args = ["<%s>\n", "", "a b", "*", "$HOME", 7, true, "\"é\\"]`},
	{name: "command-not-executable", config: `command = "run.sh"`, task: templateBlock("local/run.sh", "#!/bin/sh\necho ran")},
	{name: "command-variable", config: `command = "${NOMAD_TASK_DIR}/run.sh"`, task: templateBlock("${NOMAD_TASK_DIR}/run.sh", "#!/bin/sh\necho ran")},
	{name: "command-outside-path", note: "searches the PATH in env", config: "command = \"printenv\"\nargs = [\"PATH\"]", task: `env { PATH = "/opt/env/bin" }`},
	{name: "command-in-own-path", config: `command = "true"`, note: "searches the PATH in env",
		task: `env { PATH = "${NOMAD_TASK_DIR}/bin:${PATH}" }` + "\n" + templateBlock("local/bin/true", "#!/bin/sh\necho own", `perms = "755"`)},

	// Interpolation.
	{name: "escapes", script: `WORLD_SIZE=16; echo $$${WORLD_SIZE} $$${UNSET:-default} $$${#WORLD_SIZE} '%%%{http_code}' '$$$${RANK}'`},
	{name: "expression", refusal: "plain ${NAME}", script: `echo $${NOMAD_ALLOC_INDEX + 1}`},
	{name: "unescaped-shell-syntax", outcome: gang.Failed, note: "Nomad would reject", script: `echo $${UNSET:-default}`},
	{name: "unknown-variable", outcome: gang.Failed, refusal: "is not set", script: `echo ${UNSET}`},
	{name: "inherited-in-args", script: `[ "${HOME}:${PATH}" = "$HOME:$PATH" ]`},
	{name: "node-properties", job: hclBlock("constraint", `attribute = "${node.unique.name}"`, `value = "client-1"`),
		script: "echo ${node.unique.name} ${node.unique.id} ${node.datacenter} ${node.region} ${attr.unique.hostname} ${attr.unique.network.ip-address}"},
	{name: "node-meta", refusal: "not available", script: "echo ${meta.gangd_leaf}"},

	// Environment.
	{name: "path-in-env", task: `env { PATH = "/opt/env/bin:${PATH}" }`, script: "echo $PATH | cut -d: -f1; ls -d /"},
	{name: "env-values", script: `printenv UNSET ESCAPED DEFAULT NUMBER EMPTY INDEX INHERITED; [ $CACHE = $HOME/.cache ]; echo ${NUMBER}`,
		task: hclBlock("env", `UNSET = "/lib:${UNSET}"`, `ESCAPED = "$$${NOMAD_JOB_NAME}"`, `DEFAULT = "$${A:-b}"`, "NUMBER = 1.5", `EMPTY = ""`,
			`INDEX = "i${NOMAD_ALLOC_INDEX}"`, `CACHE = "${HOME}/.cache"`, `INHERITED = "${NODE_SETTING}"`)},
	{name: "env-replaces-defaults", task: hclBlock("env", `HOME = "/h"`, `TMPDIR = "/tmp"`, `USER = "u"`, `PYTHONUNBUFFERED = ""`),
		script: "printenv HOME TMPDIR USER PYTHONUNBUFFERED NODE_SETTING; echo $OMP_NUM_THREADS"},
	{name: "visible-devices", note: "NVIDIA_VISIBLE_DEVICES is not used", task: `env { NVIDIA_VISIBLE_DEVICES = "0" }`, script: "echo ${NVIDIA_VISIBLE_DEVICES}"},
	{name: "several-gpus", gpus: 2, script: printWorkerVariables},
	{name: "several-members-and-gpus", count: 2, gpus: 2, script: printWorkerVariables + " | sed /^PET_/d"}, // these join the members
	{name: "own-rank", gpus: 2, task: hclBlock("env", `RANK = "${NOMAD_ALLOC_INDEX}"`, `WORLD_SIZE = "1"`, `LOCAL_RANK = "0"`), script: printWorkerVariables},
	{name: "other-rank", gpus: 2, task: hclBlock("env", `LOCAL_RANK = "-1"`, `TORCHELASTIC_RUN_ID = "mine"`), script: printWorkerVariables},
	{name: "runtime-variables", resources: "cpu = 250\nmemory = 128",
		script: `env | grep -E '^NOMAD_(ALLOC_(NAME|INDEX)|JOB|GROUP|TASK_NAME|DC|REGION|NAMESPACE|CPU|MEMORY)' | sort
		echo $NOMAD_ALLOC_ID | grep -cE "^${NOMAD_SHORT_ALLOC_ID}-[-0-9a-f]{27}$"`},
	{name: "default-resources", note: "memory default to", script: "echo $NOMAD_MEMORY_LIMIT"},
	{name: "umask", note: "umask 027", script: "umask"},
	{name: "user", note: "tenant's user", script: "id -u"},
	{name: "meta", job: hclBlock("meta", `a = "job"`, `b = "job"`, `learning-rate = 0.1`, `shard = "s${NOMAD_ALLOC_INDEX}"`, `home = "${HOME}"`),
		group: hclBlock("meta", `b = "group"`, `c = "group"`), task: `meta { c = "task" }`, script: "env | grep ^NOMAD_META | grep -vi _gangd_ | sort"},
	{name: "parameterized", meta: "set=birds", job: hclBlock("parameterized", `meta_required = ["set"]`, `meta_optional = ["tag"]`),
		script: "echo ${NOMAD_META_set}; printenv NOMAD_META_tag"},
	{name: "dispatch-id", meta: "a=b", job: `parameterized { meta_required = ["a"] }`, note: "NOMAD_JOB_ID", script: "echo $NOMAD_JOB_ID"},
	{name: "ports", group: hclBlock("network", `port "web" {}`, `port "fixed" { static = 9107 }`),
		script: `[ $NOMAD_ADDR_web = ${NOMAD_IP_web}:${NOMAD_PORT_web} ]; printenv NOMAD_PORT_fixed NOMAD_ADDR_fixed NOMAD_HOST_PORT_fixed NOMAD_HOST_IP_fixed`},

	// Templates.
	{name: "template-inherited", script: `[ "$(cat local/f)" = "$PATH $HOME" ]; cat local/g`,
		task: templateBlock("local/f", `{{ env "PATH" }} {{ env "HOME" }}`) + templateBlock("local/g", `{{ env "NODE_SETTING" }}/{{ env "UNSET" }}/$${RANK}`)},
	{name: "template-env", script: `echo "$A|$B|${A}"; cat local/later`, task: `env { A = "block" }` + "\n" +
		templateBlock("secrets/env", `A={{ env "A" }}-file`+"\n"+`B="two $${RANK}" # comment`, "env = true") + templateBlock("local/later", `{{ env "A" }}`)},
	{name: "template-functions", script: "cat local/a/f; stat -c %a local/a/f", task: `env { EMPTY = "" }` + "\n" +
		templateBlock("local/a/f", `{{ x }} [[ env "NOMAD_JOB_NAME" | toUpper ]] <[[ envOrDefault "EMPTY" "d" ]]> [[ envOrDefault "UNSET" "d" ]]`,
			`left_delimiter = "[["`, `right_delimiter = "]]"`, `perms = "600"`)},
	{name: "template-condition", note: "counts as unset", script: "cat local/f", task: templateBlock("local/f", `{{ if env "NODE_SETTING" }}set{{ end }}`)},
	{name: "template-arithmetic", refusal: `"parseInt" not defined`, script: "cat local/f", task: templateBlock("local/f", `{{ env "NOMAD_ALLOC_INDEX" | parseInt | add 1 }}`)},

	// Shapes.
	{name: "distinct-hosts", count: 2, group: `constraint { distinct_hosts = true }`, script: inData + "echo $NOMAD_ALLOC_NAME; : >${node.unique.name}"},
	{name: "shared-nodes", count: 4, resources: "memory = 100", task: templateBlock("local/i", `{{ env "NOMAD_ALLOC_INDEX" }}`),
		script: "mkdir local/.own; echo $NOMAD_ALLOC_NAME $NOMAD_MEMORY_LIMIT; cp local/i ../alloc/data/shard-${NOMAD_ALLOC_INDEX}"},
	{name: "uneven-count", count: 3, driver: "exec", script: "mkdir /local/.own; echo shard >/alloc/data/$NOMAD_ALLOC_INDEX"},
	{name: "harmless-settings", job: "datacenters = [\"dc*\"]\nall_at_once = true\n" + hclBlock("affinity", `attribute = "${node.class}"`, `value = "a"`),
		group: "ephemeral_disk { size = 200 }", task: "leader = true\nshutdown_delay = \"1ms\"\nlogs { max_files = 2 }", script: "echo ran"},
}
