package gang

// FieldProject is the attribute that names a gang's source tree. The overrides "files" and "command" govern it.
const FieldProject = "project"

// Limits of a project.
const (
	MaxProjectFiles = 10_000
	MaxProjectBytes = 1 << 30 // unpacked
	MaxProjectParts = 128
)
