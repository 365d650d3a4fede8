package video

import (
	"strings"
	"testing"
)

func TestCatalog_FindsAModelByItsRegistryName(t *testing.T) {
	c := Catalog{Default: "best", Aliases: map[string]string{"best": "hd"}, Models: []Model{
		{Name: "draft", Weights: "shared"}, {Name: "hd", Weights: "shared"},
		{Name: "red", Weights: "colors"}, {Name: "blue", Weights: "colors"},
		{Name: "fixed", Weights: "old@aaaa"},
		{Name: "bare", Template: "ddim"},
		{Name: "shadowed", Weights: "draft"},
	}}
	for ref, want := range map[string]string{
		"shared@b184": "hd loads shared@b184",
		"draft@b184":  "draft loads shared@b184",
		"old@b184":    "fixed loads old@b184",
		"fixed":       "fixed loads old@aaaa",
		"ddim@b184":   "bare loads ddim@b184",
		"colors@b184": "several models use the weights colors (red, blue)",
		"shared":      "unknown model",
	} {
		var got string
		if m, err := c.Find(ref); err != nil {
			got = err.Error()
		} else {
			got = m.Name + " loads " + m.WeightsFor(ref)
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: %s; want %s", ref, got, want)
		}
	}
}
