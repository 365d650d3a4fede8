package upload

import (
	"slices"

	"github.com/gangd/gangd/internal/command/internal/project"
	"github.com/gangd/gangd/internal/gang"
)

// projectSource is the git revision of a packed project.
type projectSource struct {
	ids    []string
	source *gang.Source
}

// recordSource waits for a project's revision. The files of the gang file count as part of each of its projects.
func (l *LocalFiles) recordSource(revision *project.Revision, archive project.Archive) error {
	var paths []string
	for _, f := range l.Files {
		paths = append(paths, f.path)
	}
	source, err := revision.Source(archive, paths)
	l.sources = append(l.sources, projectSource{ids: archive.IDs(), source: source})
	return err
}

// SourceOf returns the git revision of the project with these upload IDs, or nil.
func (l *LocalFiles) SourceOf(projectIDs []string) *gang.Source {
	for _, p := range l.sources {
		if slices.Equal(p.ids, projectIDs) {
			return p.source
		}
	}
	return nil
}
