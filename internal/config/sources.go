package config

import (
	"slices"

	"github.com/gangd/gangd/internal/gang"
)

// AddSources returns a copy of a gang file in which each gang with a project has the attribute source, unless sourceOf
// returns nil for the project's upload IDs, or the gang sets the attribute itself. The file must be valid.
func AddSources(filename string, src []byte, sourceOf func(projectIDs []string) *gang.Source) ([]byte, error) {
	r, err := readGangFile(filename, src)
	if err != nil {
		return nil, err
	}
	isJSON := IsJSON(src)
	src = r.sources[filename].Bytes // ranges refer to the normalized text
	for i, g := range slices.Backward(r.positions) {
		spec := r.specs[i]
		if spec.Source != nil || spec.Overrides == nil {
			continue
		}
		var ids []string
		for _, part := range spec.Overrides.Project {
			ids = append(ids, "sha256:"+part.SHA256)
		}
		source := sourceOf(ids)
		if source == nil {
			continue
		}
		attribute := "\nsource = " + jsonToHCL.Replace(string(gang.Encode(source)))
		if isJSON {
			attribute = `, "source": ` + string(gang.Encode(source))
		}
		end := g.at[gang.FieldProject].End.Byte
		src = slices.Concat(src[:end], []byte(attribute), src[end:])
	}
	return src, nil
}
