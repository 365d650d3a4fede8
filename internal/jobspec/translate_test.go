package jobspec

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/config"
)

var update = flag.Bool("update", false, "rewrite the golden files")

// parseFile needs the nomad command, which `make tools` installs.
func parseFile(t *testing.T, path string, vars ...string) []byte {
	t.Helper()
	bin, _ := filepath.Abs("../../.bin")
	t.Setenv("PATH", os.Getenv("GANGD_BIN_DIR")+":"+bin)
	content, err := os.ReadFile(path)
	if err != nil || !Detect(content) {
		t.Fatalf("%s is not detected as a job: %v", path, err)
	}
	job, err := Parse(t.Context(), Source{Path: path, Content: content, Vars: vars})
	if err != nil {
		t.Fatal(err)
	}
	return job
}

func TestTranslate_Golden(t *testing.T) {
	paths, _ := filepath.Glob("testdata/*.nomad.hcl")
	for _, path := range paths {
		t.Run(filepath.Base(path), func(t *testing.T) {
			var got bytes.Buffer
			translated, err := Translate(parseFile(t, path), Options{Incomplete: true})
			if err != nil {
				fmt.Fprintln(&got, err)
			} else if _, err := config.ParseGangsJSON(path, translated.File); err != nil {
				t.Error(err)
			}
			for _, note := range translated.Notes {
				fmt.Fprintln(&got, "note:", note)
			}
			for _, caveat := range translated.Caveats {
				fmt.Fprintln(&got, "caveat:", caveat)
			}
			_ = json.Indent(&got, translated.File, "", "  ")
			golden := strings.TrimSuffix(path, ".nomad.hcl") + ".golden"
			if *update {
				_ = os.WriteFile(golden, got.Bytes(), 0o644)
			}
			if want, _ := os.ReadFile(golden); !bytes.Equal(got.Bytes(), want) {
				t.Errorf("got:\n%s\nwant:\n%s", got.Bytes(), want)
			}
		})
	}
}

func TestTranslate_DispatchMeta(t *testing.T) {
	job := parseFile(t, "testdata/container.nomad.hcl", "password=given")
	translated, err := Translate(job, Options{Meta: map[string]string{"dataset": "birds", "tag": "-rc", "gangd_tier": "interactive"}})
	for _, want := range []string{`"/data/birds"`, `tune:v1-rc"`, `"tier":"interactive"`, `"password":"given"`} {
		if !bytes.Contains(translated.File, []byte(want)) {
			t.Errorf("missing %s in %s (%v)", want, translated.File, err)
		}
	}
	_, err = Translate(job, Options{Meta: map[string]string{"other": "x"}})
	if refused, ok := errors.AsType[*RefusedError](err); !ok || len(refused.Findings) != 2 {
		t.Errorf("want refusals of the missing and the undeclared key, got %v", err)
	}
}

const minimalJob = `{"ID": "a", "Type": "batch", %s "TaskGroups": [{"Name": "g", "Tasks": [{"Name": "t", "Driver": "exec",
	"Resources": {"Devices": [{"Name": "gpu"}]}, "Env": {"KEY": "k"}, %s}]}]}`

func TestTranslate_Refusals(t *testing.T) {
	const command = `"Config": {"command": "a"}`
	for want, fields := range map[string][2]string{
		`task "t" > next_feature: misspelled, or not supported`: {"", command + `, "NextFeature": {"On": true}`},
		"config > args: has the wrong type":                     {"", `"Config": {"command": "cat", "args": [{}]}`},
		"config > args: KEY is secret":                          {`"Meta": {"gangd_secret_env": "KEY"},`, `"Config": {"command": "a", "args": ["${KEY}"]}`},
		"${NOMAD_META_typo} is not set":                         {"", `"Config": {"command": "a", "args": ["${NOMAD_META_typo}"]}`},
		"only plain ${NAME}":                                    {"", `"Config": {"command": "a", "args": ["${NOMAD_ALLOC_INDEX + 1}"]}`},
		"write the file to local/":                              {"", command + `, "Templates": [{"DestPath": "${NOMAD_ALLOC_DIR}/a"}]`},
		"a secret refers to NOMAD_META_a":                       {`"Meta": {"gangd_secret_env": "KEY", "a": "b"},`, command + `, "Env": {"KEY": "${NOMAD_META_a}"}`},
		"OTHER has no value":                                    {`"Meta": {"gangd_secret_env": "OTHER"},`, command},
		`gangd_preemptible: "no" is neither`:                    {`"Meta": {"gangd_preemptible": "no"},`, command},
	} {
		if _, err := Translate(fmt.Appendf(nil, minimalJob, fields[0], fields[1]), Options{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestDetect_OnlyJobs(t *testing.T) {
	for src, want := range map[string]bool{
		"\ufeffvariable \"a\" {}\r\njob \"a\" {": true, `job a {}`: true, `{"Job": {}}`: true,
		"": false, "job": false, `gang "a" { params = { job = "a" } }`: false, `{"name": "job"}`: false, "# job \"a\" {}": false,
		"gang \"a\" {\nargs = [<<E\njob \"a\" {}\nE\n]\n}": false,
	} {
		if Detect([]byte(src)) != want {
			t.Errorf("%q: want %t", src, want)
		}
	}
}

func TestParse_WithoutNomad(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	if _, err := Parse(t.Context(), Source{Path: "-", Content: []byte(`job "a" {}`)}); err == nil || !strings.Contains(err.Error(), "-output") {
		t.Errorf("Parse = %v, want advice to use -output", err)
	}
}
