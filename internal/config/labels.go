package config

import (
	"maps"
	"slices"

	"github.com/zclconf/go-cty/cty"

	"github.com/gangd/gangd/internal/gang"
)

// stringMap takes an object of strings, numbers and booleans.
func stringMap(into *map[string]string, example string) func(cty.Value) error {
	return func(v cty.Value) error {
		*into = make(map[string]string)
		return entries(example, func(key string, value cty.Value) (err error) {
			(*into)[key], err = scalar(value)
			return err
		})(v)
	}
}

// AddLabels returns a valid gang file with labels added to each gang. They replace labels of the same key.
func AddLabels(filename string, src []byte, labels map[string]string) ([]byte, error) {
	read, separator, escape := readGangs, "\nlabels = ", jsonToHCL.Replace
	if IsJSON(src) {
		read, separator, escape = readGangsJSON, `, "labels": `, func(s string) string { return s }
	}
	r, err := read(filename, src)
	if err != nil {
		return nil, err
	}
	src = r.sources[filename].Bytes // ranges refer to the normalized text
	for i, g := range slices.Backward(r.gangs) {
		merged := make(map[string]string)
		maps.Copy(merged, r.specs[i].Labels)
		maps.Copy(merged, labels)
		literal := escape(string(gang.Encode(merged)))
		at, present := g.at["labels"]
		if !present { // every gang has gpus
			at, literal = g.at["gpus"], separator+literal
			at.Start = at.End
		}
		src = slices.Concat(src[:at.Start.Byte], []byte(literal), src[at.End.Byte:])
	}
	return src, nil
}
