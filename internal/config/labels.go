package config

import (
	"maps"
	"slices"

	"github.com/gangd/gangd/internal/gang"
)

// AddLabels returns a copy of a gang file with labels added to each gang. They replace labels that have the same key.
// The file must be valid.
func AddLabels(filename string, src []byte, labels map[string]string) ([]byte, error) {
	separator := "\nlabels = "
	escape := jsonToHCL.Replace
	if IsJSON(src) {
		separator = `, "labels": `
		escape = func(s string) string { return s }
	}
	r, err := readGangFile(filename, src)
	if err != nil {
		return nil, err
	}
	src = r.sources[filename].Bytes // ranges refer to the normalized text
	for i, g := range slices.Backward(r.positions) {
		merged := make(map[string]string)
		maps.Copy(merged, r.specs[i].Labels)
		maps.Copy(merged, labels)
		literal := escape(string(gang.Encode(merged)))
		at, present := g.at["labels"]
		if !present { // insert after gpus, which every gang has
			at = g.at["gpus"]
			literal = separator + literal
			at.Start = at.End
		}
		src = slices.Concat(src[:at.Start.Byte], []byte(literal), src[at.End.Byte:])
	}
	return src, nil
}
