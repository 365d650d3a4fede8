package config

import (
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

func TestAddSources_AddsOnlyToGangsWithTheProject(t *testing.T) {
	id := "sha256:" + strings.Repeat("a", 64)
	source := gang.Source{Commit: strings.Repeat("1", 40), Branch: `a/${b}-"%{c}"`, Modified: true}
	sourceOf := func(ids []string) *gang.Source {
		if len(ids) == 1 && ids[0] == id {
			return &source
		}
		return nil
	}
	for src, parse := range map[string]func(string, []byte) ([]gang.Spec, error){
		"gang \"a\" {\r\n project = [\"ID\"] # code\r\n gpus = 1\r\n template = \"t\"\r\n}\r\ngang \"b\" {\n command = \"c\"\n template = \"t\"\n gpus = 1\n}": ParseGangs,
		`[{"name":"a","template":"t","gpus":1,"project":["ID"]}, {"name":"b","gpus":1,"template":"t"}]`:                                                        ParseGangsJSON,
	} {
		out, err := AddSources("f", []byte(strings.Replace(src, "ID", id, 1)), sourceOf)
		if err != nil {
			t.Fatal(err)
		}
		specs, err := parse("f", out)
		if err != nil || specs[0].Source == nil || *specs[0].Source != source || specs[1].Source != nil {
			t.Errorf("want the source %+v in the first gang only (%v):\n%s", source, err, out)
		}
	}
}
