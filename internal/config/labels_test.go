package config

import (
	"maps"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

func TestAddLabels_MergesIntoEveryGang(t *testing.T) {
	added := map[string]string{"run": `${a} "b" \ <é>`}
	for src, parse := range map[string]func(string, []byte) ([]gang.Spec, error){
		"gang \"a\" {\r\n gpus = 1 # one\r\n template = \"t\"\r\n}\r\ngang \"b\" {\n labels = {\n run = 1\n team = true\n }\n template = \"t\"\n gpus = 1\n}": ParseGangs,
		`[{"name":"a","template":"t","gpus":1}, {"name":"b","labels":{"run":"1","team":"true"},"gpus":1,"template":"t"}]`:                                     ParseGangsJSON,
	} {
		out, err := AddLabels("f", []byte(src), added)
		if err != nil {
			t.Fatal(err)
		}
		specs, err := parse("f", out)
		if err != nil {
			t.Fatal(err)
		}
		if !maps.Equal(specs[0].Labels, added) || !maps.Equal(specs[1].Labels, map[string]string{"run": added["run"], "team": "true"}) {
			t.Errorf("labels are %v and %v in\n%s", specs[0].Labels, specs[1].Labels, out)
		}
	}
}

func TestParseGangs_InvalidLabels(t *testing.T) {
	many := ""
	for n := range gang.MaxLabels + 1 {
		many += strings.Repeat("k", n+1) + " = 1, "
	}
	for attribute, want := range map[string]string{
		`labels = { "a=b" = "c" }`:                            "not a valid key",
		`labels = { a = "b\nc" }`:                             "printable",
		`labels = { a = ["b"] }`:                              "must be a string",
		`labels = { a = "` + strings.Repeat("x", 129) + `" }`: "the limit is 128",
		`labels = { ` + many + `}`:                            "limit of 16",
		`submitter = "root"`:                                  "Unsupported argument",
	} {
		_, err := ParseGangs("f", []byte("gang \"a\" {\ntemplate = \"t\"\ngpus = 1\n"+attribute+"\n}"))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", attribute, err, want)
		}
	}
}
