package upload

import (
	"slices"

	"github.com/gangd/gangd/internal/gang"
)

// Origins returns where a gang's uploads come from: the directory of its project, and the local path of each of its
// files by name. Uploads that the gang file gave as IDs are omitted.
func (l *LocalFiles) Origins(o *gang.Overrides) (projectDir string, files map[string]string) {
	var projectIDs []string
	for _, part := range o.Project {
		projectIDs = append(projectIDs, "sha256:"+part.SHA256)
	}
	for i, archive := range l.Projects {
		if slices.Equal(archive.IDs(), projectIDs) {
			projectDir = l.projectDirs[i]
		}
	}
	files = make(map[string]string)
	for name, upload := range o.Files {
		if local, found := l.Files["sha256:"+upload.SHA256]; found {
			files[name] = local.path
		}
	}
	return projectDir, files
}
