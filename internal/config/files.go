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

// ResolveFiles returns a gang file with the local paths in its files attributes replaced by upload
// IDs. Line numbers are preserved. Other faults of the file are left for ParseGangs to report.
func ResolveFiles(filename string, src []byte, resolve FileResolver) ([]byte, error) {
	r, err := readGangFile(filename, src)
	if err != nil {
		return nil, err
	}
	src = r.sources[filename].Bytes // ranges refer to the normalized text
	for _, g := range slices.Backward(r.gangs) {
		if len(g.files) == 0 {
			continue
		}
		at := g.at[gang.OverrideFiles]
		ids, err := resolveSources(g.files, resolve)
		if err != nil {
			return nil, unreadable(hcl.Diagnostics{fault(gang.OverrideFiles, at, "Invalid files", err.Error()+".")}, r.sources)
		}
		// A JSON object is also an HCL expression.
		padding := bytes.Repeat([]byte("\n"), at.End.Line-at.Start.Line)
		src = slices.Concat(src[:at.Start.Byte], []byte("{"), padding, gang.Encode(ids)[1:], src[at.End.Byte:])
	}
	return src, nil
}

func resolveSources(sources map[string]string, resolve FileResolver) (map[string]string, error) {
	ids := make(map[string]string)
	check := gang.Overrides{Files: make(map[string]gang.Artifact)}
	for _, name := range slices.Sorted(maps.Keys(sources)) {
		found := map[string]string{name: sources[name]}
		if !attrs.UploadID.MatchString(sources[name]) {
			var err error
			if found, err = resolve(name, sources[name]); err != nil {
				return nil, err
			}
		}
		for name, id := range found {
			if other, taken := ids[name]; taken && other != id {
				return nil, fmt.Errorf("two different files are named %q", name)
			}
			ids[name], check.Files[name] = id, gang.Artifact{}
		}
	}
	return ids, check.Validate()
}
