package gang

// FieldProject is the attribute that names a gang's source tree. The template must allow the overrides "files" and "command".
const FieldProject = "project"

// FieldInclude is the attribute that adds files to a local project. The CLI applies it, so no gang stores it.
const FieldInclude = "include"

// Limits of a project.
const (
	MaxProjectFiles = 10_000
	MaxProjectBytes = 1 << 30 // size after unpacking
	MaxProjectParts = 128
)
