package taskconfig

import (
	"strings"
	"testing"
)

func TestCheckScriptParams(t *testing.T) {
	for _, c := range []struct {
		argv, value string
		allowed     bool
	}{
		{"/bin/sh|-c|train --rate ${P}", "1e-3", true},
		{"/bin/sh|-c|train ${P}", "1; id", false},
		{"/bin/sh|-c|RATE=${P} train", "1 id", false},
		{`bash|-euo|pipefail|-c|train "${P}"`, "a red boat, at sea", true},
		{`bash|-euo|pipefail|-c|train "${P}"`, "$(id)", false},
		{"apptainer|exec|image|sh|-ec|--|train '${P}'", "it's", false},
		{`sh|-c|cd "$HOME"; train --prompt="${P}"`, "it's red (and big)!", true},
		{`sh|-c|train '${P}'`, `{"rates": [1, 2]}`, true},
		{`sh|-c|train "a "${P}" b"`, "; id", false},
		{`sh|-c|train "a '${P}'"`, `"; id; "`, false},
		{`sh|-c|cd local; eval train "${P}"`, "1; id", false},
		{`sh|-c|eval SEED="${P}" train`, "1 id", false},
		{`sh|-c|python -m train -c cfg.yaml --prompt "${P}"`, "A cat!", true},
		{`sh|-c|/usr/bin/ssh host train "${P}"`, "1\nid", false},
		{`sh|-c|p="${P}"; bash -ec "train $p"`, "1 | id", false},
		{`sh|-c|./run.sh -c eval.yaml --mode eval "${P}"`, "red; big!", true},
		{`python|-c|print(f"${P}")`, "{exit()}", false},
		{"python3|-c|print(${P})", "exit()", false},
		{`sh|-c|train "$1"|name|${P}`, "1; id", true},
		{"python|train.py|-c|${P}", "1; id", true},
	} {
		argv := strings.Split(DeferRunVariables(strings.ReplaceAll(c.argv, "{P}", "{GANGD_PARAM_p}"), nil), "|")
		if err := CheckScriptParams(argv, map[string]string{"GANGD_PARAM_p": c.value}); (err == nil) != c.allowed {
			t.Errorf("%s with the param %q: wrong verdict: got error %v", c.argv, c.value, err)
		}
	}
}
