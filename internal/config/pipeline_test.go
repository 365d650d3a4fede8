package config

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

// stageBlock returns a gang block of five lines, with the attribute on the fourth.
func stageBlock(name, attribute string) string {
	return fmt.Sprintf("gang %q {\ntemplate = \"ddim\"\ngpus = 1\n%s\n}\n", name, attribute)
}

func TestParseGangs_ReadsPipelineAttributes(t *testing.T) {
	src := stageBlock("last", `array = "1"
		after = ["left", "old-3o0im9bc[2]"]
		after_any = ["right"]
		inputs = { video = "first", image = "first[i].thumbnail" }`) +
		stageBlock("left", `after = ["first"]`) + stageBlock("right", `after = ["first"]`) + stageBlock("first", `array = "0-1"`)
	specs, err := ParseGangs("p.hcl", []byte(src))
	if err != nil {
		t.Fatal(err)
	}
	want := []gang.Dependency{
		{Gang: "left"}, {Gang: "old-3o0im9bc[2]"}, {Gang: "right", AnyOutcome: true},
		{Gang: "first[i]", Input: "image", Thumbnail: true}, {Gang: "first", Input: "video"},
	}
	if !slices.Equal(specs[0].After, want) {
		t.Errorf("got %+v", specs[0].After)
	}
}

func TestParseGangs_ReportsTheLineOfAnInvalidPipeline(t *testing.T) {
	for _, c := range []struct {
		src     string
		line    int
		wantErr string
	}{
		{stageBlock("a", `after = ["a"]`), 4, "cycle: a -> a"},
		{stageBlock("a", `after = ["b"]`) + stageBlock("b", `after_any = ["c"]`) + stageBlock("c", `inputs = { x = "b" }`), 14, "cycle: c -> b -> c"},
		{"[{\"name\":\"a\",\"template\":\"t\",\"gpus\":1,\n\"after\":[\"a\"]}]", 2, "cycle: a -> a"},
		{stageBlock("a", `after = ["drfat"]`), 4, "neither a gang of this file"},
		{stageBlock("a", `after = ["b"]`) + stageBlock("b", "") + stageBlock("b", ""), 4, "several gangs"},
		{stageBlock("a", `after = ["b[0]"]`) + stageBlock("b", ""), 4, "no array element 0"},
		{stageBlock("a", "after = [\"b[i]\"]\narray = \"0-2\"") + stageBlock("b", `array = "0-1"`), 4, "no array element 2"},
		{stageBlock("a", `after = ["b[i]"]`), 4, "only be used in an array"},
		{stageBlock("a", `after = "b"`), 4, "must be a list"},
		{stageBlock("a", `inputs = { "../x" = "b" }`), 4, "not a valid name"},
		{stageBlock("a", `array = 10`), 4, `"0-99"`},
		{stageBlock(strings.Repeat("a", 38), `array = "0-10"`), 1, "at most 37"},
		{strings.Repeat(stageBlock("a", `array = "1-1000"`), 5), 24, "more than 4096"},
	} {
		parse := ParseGangs
		if IsJSON([]byte(c.src)) {
			parse = ParseGangsJSON
		}
		_, err := parse("p", []byte(c.src))
		if text := fmt.Sprint(err); !strings.HasPrefix(text, fmt.Sprintf("p:%d:", c.line)) || !strings.Contains(text, c.wantErr) {
			t.Errorf("want %q at line %d, got %v", c.wantErr, c.line, err)
		}
	}
}
