package command

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/command/internal/exit"
)

// remedyCase is a mistake, and the edit that its refusal recommends.
type remedyCase struct {
	// input has the mistake between « and ».
	input string
	// remedy matches the refusal's advice. edit replaces the mistake, and may refer to the groups of remedy, as in $1.
	remedy, edit string
}

var mistake = regexp.MustCompile(`(?s)«(.*)»`)

// follow requires that try refuses the input with the remedy, and accepts the edited input.
func (c remedyCase) follow(t *testing.T, try func(input string) (code int, output string)) {
	t.Helper()
	refused := mistake.ReplaceAllString(c.input, "$1")
	code, output := try(refused)
	remedy := regexp.MustCompile(c.remedy)
	groups := remedy.FindStringSubmatchIndex(output)
	if code == exit.OK || groups == nil {
		t.Errorf("%s: want a refusal with %q, got exit code %d:\n%s", refused, c.remedy, code, output)
		return
	}
	edited := mistake.ReplaceAllLiteralString(c.input, string(remedy.ExpandString(nil, c.edit, output, groups)))
	if code, next := try(edited); code != exit.OK {
		t.Errorf("%s: the advice was\n%sbut %s gives exit code %d:\n%s", refused, output, edited, code, next)
	}
}

// enterRemedyProject changes to a project in which train.sh is not executable, and gen.py, data and .venv are ignored.
func enterRemedyProject(t *testing.T) (dir string) {
	t.Setenv("TMPDIR", "/tmp") // nodes hide this directory
	t.Setenv("HOME", t.TempDir())
	dir = filepath.Join(modelTree(t, map[string]string{
		"outside.py": "", "p/.gitignore": "gen.py\ndata\n.venv\n", "p/train.py": "", "p/train.sh": "", "p/start.sh": "", "p/my run.sh": "",
		"p/gen.py": "", "p/data/a": "", "p/src/eval.py": "", "p/.venv/pyvenv.cfg": "", "p/.venv/bin/python": "",
	}), "p")
	noError(t, os.Chmod(filepath.Join(dir, "start.sh"), 0o755))
	noError(t, os.Chmod(filepath.Join(dir, "my run.sh"), 0o755))
	t.Chdir(dir)
	return dir
}

var shellWord = regexp.MustCompile(`'[^']*'|\S+`)

// detachedRun returns a function that submits a command line with "gangd run". Single quotes group its words. A
// command that the CLI accepts gets as far as the agent, which counts as success.
func detachedRun(t *testing.T) func(line string) (int, string) {
	const reached = "the agent was reached"
	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, `{"error": {"code": "forbidden", "message": "`+reached+`"}}`, http.StatusForbidden)
	}))
	t.Cleanup(agent.Close)
	return func(line string) (int, string) {
		args := []string{"run", "-detach"}
		for _, word := range shellWord.FindAllString(line, -1) {
			args = append(args, strings.Trim(word, "'"))
		}
		code, _, errOut := runCLI(t.Context(), session{args: args, address: agent.URL})
		if strings.Contains(errOut, reached) {
			return exit.OK, errOut
		}
		return code, errOut
	}
}

func validateText(t *testing.T) func(text string) (int, string) {
	return func(text string) (int, string) {
		code, _, errOut := runCLI(t.Context(), session{args: []string{"validate", "-"}, stdin: text})
		return code, errOut
	}
}

func TestRemedies_OfRunWork(t *testing.T) {
	dir := enterRemedyProject(t)
	run := detachedRun(t)
	for _, c := range []remedyCase{
		{"-- python3 «trian.py»", `did you mean (\S+)\?`, "$1"},
		{"-- uv run «trian.py»", `did you mean (\S+)\?`, "$1"},
		{"-- uv run --frozen python -u «eval.py»", `did you mean (\S+)\?`, "$1"},
		{"-- accelerate launch --num_processes 2 «eval.py»", `did you mean (\S+)\?`, "$1"},
		{"-- torchrun --nproc_per_node 2 «finetune.py»", "has no file finetune.py; correct the path", "train.py"},
		{"-- «./strat.sh»", `did you mean (\S+)\?`, "$1"},
		{"-work-dir src -- python «train.py»", `did you mean (\S+)\?`, "$1"},
		{"-project src -- python «src/eval.py»", `did you mean (\S+)\?`, "$1"},
		{"-- python «" + dir + "/train.py»", `write (\S+)`, "$1"},
		{"-- python «../outside.py»", "outside the project .* copy it into the project", "train.py"},
		{"«»-- python gen.py", `git ignores it; pass (.*)`, "$1 "},
		{"«-- .venv/bin/python» train.py", `pass (-setup '.*') and run (\S+) without a path`, "$1 -- $2"},
		{"«» -work-dir data -- true", `git ignores it; pass (.*)`, "$1"},
		{"-work-dir «source» -- true", "has no directory source; name one of its directories", "src"},
		{"-- «»train.py", `run it with (\S+)`, "$1 "},
		{"-- «»'python train.py'", "put (sh -c) before it", "$1 "},
		{"-- «'/opt/venv/bin/python train.py'»", "remove its quotes", "/opt/venv/bin/python train.py"},
		{"-- «»'A=1 python train.py --lr=1'", "put (sh -c) before it", "$1 "},
		{"«-- SEED=1» python train.py", `pass (-env SEED)=VALUE before --`, "$1=1 --"},
		{"«-- -gpus 2» python train.py", "options before --", "-gpus 2 --"},
		{"-memory «80» -- true", `such as "(\w+)"`, "$1"},
		{"-max-run «1:00:00» -- true", `such as "(\w+)"`, "$1"},
		{"-array «1..3» -- true", `such as "[^"]+", "([^"]+)"`, "$1"},
		{"-volume «data» -- true", `such as (\S+)`, "$1"},
		{"-env «UNSET» -- true", `write (\w+)=VALUE`, "$1=1"},
		{"-gpus 4 -nodes 2 «-gpus-per-node 4» -- true", "omit one of them", ""},
	} {
		c.follow(t, run)
	}

	code, output := run("-- ./train.sh")
	match := regexp.MustCompile(`run chmod \+x (\S+)`).FindStringSubmatch(output)
	if code != 126 || match == nil {
		t.Fatalf("want a shell's exit code 126 and advice to run chmod, got %d:\n%s", code, output)
	}
	noError(t, os.Chmod(match[1], 0o755))
	if code, output := run("-- ./train.sh"); code != exit.OK {
		t.Errorf("after chmod: exit code %d:\n%s", code, output)
	}
}

func TestRun_AcceptsWhatMayWork(t *testing.T) {
	enterRemedyProject(t)
	run := detachedRun(t)
	for _, line := range []string{
		"-- start.sh",
		"-- 'my run.sh'",
		"-- '/opt/my tools/run'",
		"-- bash train.sh",
		"-- bash from-path.sh",
		"-- from-path.py",
		"-- python /shared/code/train.py",
		"-- python -m pytest missing.py",
		"-- python -uc pass new.py",
		"-- python train.py new.py",
		"-- python src new.py",
		"-- torchrun --module package new.py",
		"-- uv run --frozen jupytext new.py",
		"-- uv run --directory=src eval.py",
		"-- uv run https://example.com/train.py",
		"-- touch new.py",
		"-work-dir src -- ./start.sh",
		"-work-dir /opt -- python other.py",
		"-project= -- python other.py",
		"-setup make -work-dir build -- ./generated",
		"-volume code:code -- python code/other.py",
		"-image example.com/a -work-dir new -- gen.py",
	} {
		if code, output := run(line); code != exit.OK {
			t.Errorf("%s: exit code %d:\n%s", line, code, output)
		}
	}
}

func TestRun_PrintQuotesKeywords(t *testing.T) {
	_, file, errOut := runCLI(t.Context(), session{args: strings.Fields("run -print -project= -env for=1 -label for=x -- true")})
	if code, output := validateText(t)(file); code != exit.OK || errOut != "" {
		t.Errorf("%s%s\nvalidate: exit code %d:\n%s", errOut, file, code, output)
	}
}

func TestRemedies_OfGangFilesWork(t *testing.T) {
	enterRemedyProject(t)
	for _, c := range []remedyCase{
		{"«gpsu» = 1", `Did you mean "(\w+)"`, "$1"},
		{"gpus = 1; «gpu_memry» = \"80GB\"", `Did you mean "(\w+)"`, "$1"},
		{`gpus = 1; project = "."; command = "python"; args = ["gen.py"]; «»`, `add (include = .*)`, "$1"},
		{`gpus = 1; project = "."; command = "python"; args = ["«eval.py»"]`, `did you mean (\S+)\?`, "$1"},
		{`gpus = 1; project = "."; «command = ".venv/bin/python"»`, `add (setup = ".*") and run (\S+)`, `$1; command = "$2"`},
		{`gpus = 1; «command = "python train.py"»`, `set (command = "\w+"), and put the other words in args`, `$1; args = ["train.py"]`},
		{`gpus = 1; args = [«"${RANK}"»]`, `or ("\S+") for a run variable`, "$1"},
		{`gpus = 1; cpu = 100; «cores = 1»`, "remove one of them", ""},
	} {
		c.follow(t, func(attributes string) (int, string) {
			return validateText(t)("gang \"a\" {\ntemplate = \"jobspec\"\n" + strings.ReplaceAll(attributes, ";", "\n") + "\n}\n")
		})
	}
}

// remedyJob returns a job in Nomad's JSON, with further fields for the job and its task. A repeated field overrides
// the earlier one.
func remedyJob(fields string) string {
	job, task, _ := strings.Cut(fields, "|")
	return fmt.Sprintf(`{"Job": {"ID": "a", "Type": "batch" %s, "TaskGroups": [{"Name": "g", "Tasks": [{"Name": "t", "Driver": "exec",
		"Resources": {"Devices": [{"Name": "gpu"}]}, "Config": {"command": "true"} %s}]}]}}`, job, task)
}

func TestRemedies_OfNomadJobsWork(t *testing.T) {
	enterRemedyProject(t)
	const key = `remove it.* the meta key (gangd_\w+)`
	for _, c := range []remedyCase{
		{`|, «"Artifacts": [{"GetterSource": "a"}]»`, key, `"Meta": {"$1": "train.py"}`},
		{`|, «"DispatchPayload": {"File": "a"}»`, key, `"Meta": {"$1": "train.py"}`},
		{`|, «"Templates": [{"DestPath": "local/a", "EmbeddedTmpl": "{{range 70000}}x{{end}}"}]»`, key, `"Meta": {"$1": "train.py"}`},
		{`|, «"Lifecycle": {"Hook": "prestart"}»`, key, `"Meta": {"$1": "make"}`},
		{`|, «"Vault": {"Role": "a"}»`, key, `"Meta": {"$1": "KEY"}, "Env": {"KEY": "k"}`},
		{`, «"Priority": 80»`, key, `"Meta": {"$1": "interactive"}`},
		{`, «"Disconnect": {"LostAfter": 1}»`, key, `"Meta": {"$1": "1m"}`},
		{`, «"MaxRunDuration": 1»`, key, `"Meta": {"$1": "1h"}`},
		{`, «"Migrate": {"MaxParallel": 1}»`, key, `"Meta": {"$1": "true"}`},
		{`, «"Spreads": [{"Attribute": "a"}]»`, key, `"Meta": {"$1": "leaf"}`},
		{`, "Type": «"service"»`, `set type = ("\w+")`, "$1"},
		{`, "Meta": {"«gangd_teir»": "production"}`, `did you mean (\w+)\?`, "$1"},
		{`, "Meta": {"«gangd_topology»": "leaf"}`, `as in (\w+)`, "$1"},
		{`, «"Meta": {"gangd_nodes": "n"}»`, `a constraint on (\S+)`, `"Constraints": [{"LTarget": "$1", "RTarget": "n"}]`},
		{`, "Meta": {"gangd_files": "train.py"} |, "Config": {"command": "python", "args": ["«train.py»"]}`, `write (local/\S+)`, "$1"},
		{`, "Meta": {"gangd_project": "." «»} |, "Config": {"command": "python", "args": ["gen.py"]}`, `add (\w+) = (".*") to meta`, `, "$1": $2`},
		{`|, "Config": {«"command": "python train.py"»}`, `set command = ("\w+")`, `"command": $1, "args": ["train.py"]`},
		{`|, "Config": {"command": "sh", "args": ["-c", "echo «${X}»"]}`, `or write (\$X)`, "$1"},
		{`|, "Config": {"command": "echo", "args": ["«${node.class}»"]}`, `use one of ([\w.-]+)`, "$${$1}"},
		{`|, "Driver": "«java»"`, `use docker, podman, (\w+)`, "$1"},
		{`|, "KillSignal": "«SIGSTOP»"`, `one of (\w+)`, "$1"},
		{`|, "Resources": {«»}`, `add device ("\S+")`, `"Devices": [{"Name": $1}]`},
		{`|, "Templates": [{"DestPath": "«alloc/»a", "EmbeddedTmpl": "a"}]`, `write the file to (\S+)`, "$1"},
		{`|, "Resources": {"Devices": [{"Name": "nvidia/gpu/???"}]} «»`, `set the meta key (\w+)`, `, "Meta": {"$1": "H100"}`},
	} {
		c.follow(t, func(fields string) (int, string) { return validateText(t)(remedyJob(fields)) })
	}
}
