package jobspec

import (
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

const (
	// filesVariable names the directory with the uploads. The keeper also copies those of gangd_files into local/.
	filesVariable = "${GANGD_FILES_DIR}"
	// filesDirectory is that directory's path in the task directory.
	filesDirectory = "local/gang-files"
)

// uploadNames maps the name of each uploaded file to its local path. A file below the job's directory keeps its
// relative path. Another file gets its base name, unless that is already taken.
func uploadNames(paths []string) map[string]string {
	names := make(map[string]string)
	for _, local := range paths {
		name := path.Clean(local)
		if _, taken := names[path.Base(name)]; !gang.InTaskDirectory(name) && !taken {
			name = path.Base(name)
		}
		names[name] = local
	}
	return names
}

// isUpload reports whether gangd_files lists a relative path, or one of its directories.
func (t *translation) isUpload(name string) bool {
	uploads, _ := t.attributes[gang.OverrideFiles].(map[string]string)
	return slices.ContainsFunc(slices.Collect(maps.Keys(uploads)), func(upload string) bool {
		return strings.HasPrefix(path.Clean(name)+"/", upload+"/")
	})
}

// uploadPath returns the path by which the task reaches an uploaded file.
func (t *translation) uploadPath(name string) string {
	switch {
	case t.inContainer:
		return path.Join("/", filesDirectory, name)
	case t.attributes[gang.FieldProject] != nil:
		return "./" + path.Join(".", name)
	}
	return path.Join(filesDirectory, name)
}

// findUploadedCommand returns the path of a command that is an uploaded file, and otherwise the command itself. Like
// Nomad, it looks for a relative command in local/ first.
func (t *translation) findUploadedCommand(command string) string {
	if !strings.ContainsAny(command, "./") { // such a name may be both a program in PATH and an uploaded directory
		return command
	}
	for _, name := range []string{command, strings.TrimPrefix(path.Clean(command), "local/")} {
		if t.isUpload(name) && !t.isTemplate(command) {
			return t.uploadPath(name)
		}
	}
	return command
}

// isTemplate reports whether a template block writes a path in the task directory.
func (t *translation) isTemplate(name string) bool {
	return slices.ContainsFunc(t.jobspec.Files, func(file gang.JobspecFile) bool { return file.Destination == path.Clean(name) })
}
