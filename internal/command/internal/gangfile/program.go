package gangfile

import (
	"slices"

	"github.com/gangd/gangd/internal/command/internal/program"
	"github.com/gangd/gangd/internal/command/internal/project"
	"github.com/gangd/gangd/internal/gang"
)

// checkPrograms refuses the first gang whose command cannot start.
func (f *File) checkPrograms(syntax program.Syntax) error {
	for _, spec := range f.Specs {
		if err := program.Check(spec, f.projectOf(spec), syntax); err != nil {
			return err
		}
	}
	return nil
}

// projectOf returns the contents of a gang's project, or nil if it has none or names it by upload IDs.
func (f *File) projectOf(spec gang.Spec) *project.Contents {
	if spec.Overrides == nil {
		return nil
	}
	samePart := func(part project.Part, upload gang.Artifact) bool { return part.ID == "sha256:"+upload.SHA256 }
	for _, archive := range f.Uploads.Projects {
		if slices.EqualFunc(archive.Parts, spec.Overrides.Project, samePart) {
			return archive.Contents()
		}
	}
	return nil
}
