package config

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	"github.com/hashicorp/hcl/v2"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/attrs"
)

// FileResolver returns the upload IDs of a local file, or of the files in a local directory, keyed by
// the names that they get in the gang.
type FileResolver func(name, localPath string) (map[string]string, error)

// ResolveFiles returns a gang file with the local paths in its files attributes replaced by upload IDs. Line numbers
// are preserved. Other errors in the file are left for ParseGangs to report.
func ResolveFiles(filename string, src []byte, resolve FileResolver) ([]byte, error) {
	r, err := readGangFile(filename, src)
	if err != nil {
		return nil, err
	}
	src = r.sources[filename].Bytes // ranges refer to the normalized text
	for _, g := range slices.Backward(r.positions) {
		if len(g.files) == 0 {
			continue
		}
		at := g.at[gang.OverrideFiles]
		ids, err := resolveSources(g.files, resolve)
		if err != nil {
			return nil, newParseError(hcl.Diagnostics{newDiagnostic(gang.OverrideFiles, at, "Invalid files", err.Error()+".")}, r.sources)
		}
		src = splice(src, at, gang.Encode(ids))
	}
	return src, nil
}

// ResolveProjects is like ResolveFiles, for the directories in project attributes. It empties their include attributes.
func ResolveProjects(filename string, src []byte, resolve func(dir string, include []string) (ids []string, err error)) ([]byte, error) {
	r, err := readGangFile(filename, src)
	if err != nil {
		return nil, err
	}
	src = r.sources[filename].Bytes
	for _, g := range slices.Backward(r.positions) {
		if g.project == "" {
			continue
		}
		at := g.at[gang.FieldProject]
		ids, err := resolve(g.project, g.include)
		if err != nil {
			return nil, newParseError(hcl.Diagnostics{newDiagnostic(gang.FieldProject, at, "Invalid project", err.Error()+".")}, r.sources)
		}
		values := map[hcl.Range][]byte{at: gang.Encode(ids)}
		if len(g.include) > 0 {
			values[g.at[gang.FieldInclude]] = []byte("[]")
		}
		lastFirst := func(a, b hcl.Range) int { return b.Start.Byte - a.Start.Byte }
		for _, place := range slices.SortedFunc(maps.Keys(values), lastFirst) {
			src = splice(src, place, values[place])
		}
	}
	return src, nil
}

// splice replaces the expression at a range with a JSON object or list, which is also valid HCL. It adds newlines so
// that later lines keep their numbers.
func splice(src []byte, at hcl.Range, value []byte) []byte {
	padding := bytes.Repeat([]byte("\n"), at.End.Line-at.Start.Line)
	return slices.Concat(src[:at.Start.Byte], value[:1], padding, value[1:], src[at.End.Byte:])
}

// resolveSources returns the upload IDs of a gang's files, keyed by their names in the gang. Each value in sources is
// a local path or already an upload ID.
func resolveSources(sources map[string]string, resolve FileResolver) (map[string]string, error) {
	ids := make(map[string]string)
	overrides := gang.Overrides{Files: make(map[string]gang.Artifact)}
	for _, name := range slices.Sorted(maps.Keys(sources)) {
		found := map[string]string{name: sources[name]}
		if !attrs.UploadID.MatchString(sources[name]) {
			var err error
			found, err = resolve(name, sources[name])
			if err != nil {
				return nil, err
			}
		}
		for name, id := range found {
			if other, taken := ids[name]; taken && other != id {
				return nil, fmt.Errorf("two different files are named %q", name)
			}
			ids[name] = id
			overrides.Files[name] = gang.Artifact{}
		}
	}
	return ids, overrides.Validate()
}
