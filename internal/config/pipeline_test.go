package config

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

// namedGangBlock returns a gang block of five lines, with the attribute on the fourth.
func namedGangBlock(name, attribute string) string {
	return fmt.Sprintf("gang %q {\ntemplate = \"ddim\"\ngpus = 1\n%s\n}\n", name, attribute)
}

func TestParseGangs_ReadsPipelineAttributes(t *testing.T) {
	src := namedGangBlock("last", `array = "1"
		after = ["left", "old-3o0im9bc[2]"]
		after_any = ["right"]
		inputs = { video = "first", image = "first[i].thumbnail" }`) +
		namedGangBlock("left", `after = ["first"]`) + namedGangBlock("right", `after = ["first"]`) + namedGangBlock("first", `array = "0-1"`)
	specs, err := ParseGangs("p.hcl", []byte(src))
	if err != nil {
		t.Fatal(err)
	}
	want := []gang.Dependency{
		{Gang: "left"}, {Gang: "old-3o0im9bc[2]"}, {Gang: "right", AnyOutcome: true},
		{Gang: "first[i]", Input: "image", Thumbnail: true}, {Gang: "first", Input: "video"},
	}
	if !slices.Equal(specs[0].After, want) {
		t.Errorf("the dependencies are %+v, want %+v", specs[0].After, want)
	}
}

func TestParseGangs_ReportsTheLineOfAnInvalidPipeline(t *testing.T) {
	for _, c := range []struct {
		src     string
		line    int
		wantErr string
	}{
		{namedGangBlock("a", `after = ["a"]`), 4, "cycle: a -> a"},
		{namedGangBlock("a", `after = ["b"]`) + namedGangBlock("b", `after_any = ["c"]`) + namedGangBlock("c", `inputs = { x = "b" }`), 14, "cycle: c -> b -> c"},
		{"[{\"name\":\"a\",\"template\":\"t\",\"gpus\":1,\n\"after\":[\"a\"]}]", 2, "cycle: a -> a"},
		{namedGangBlock("a", `after = ["drfat"]`), 4, "neither a gang of this file"},
		{namedGangBlock("a", `after = ["b"]`) + namedGangBlock("b", "") + namedGangBlock("b", ""), 4, "several gangs"},
		{namedGangBlock("a", `after = ["b[0]"]`) + namedGangBlock("b", ""), 4, "no array element 0"},
		{namedGangBlock("a", "after = [\"b[i]\"]\narray = \"0-2\"") + namedGangBlock("b", `array = "0-1"`), 4, "no array element 2"},
		{namedGangBlock("a", `after = ["b[i]"]`), 4, "only be used in an array"},
		{namedGangBlock("a", `after = "b"`), 4, "must be a list"},
		{namedGangBlock("a", `inputs = { "../x" = "b" }`), 4, "not a valid name"},
		{namedGangBlock("a", `array = 10`), 4, `"0-99"`},                             // the error shows an example of a range
		{namedGangBlock(strings.Repeat("a", 38), `array = "0-10"`), 1, "at most 37"}, // gang.MaxNameLen, less a separator and two digits
		{strings.Repeat(namedGangBlock("a", `array = "1-1000"`), 5), 24, "more than 4096"},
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
