package slurm

import (
	"os"
	"path/filepath"
	"regexp"
)

// maxScriptBytes limits the files that are read. A larger one is a program or data.
const maxScriptBytes = 1 << 20

// Files finds the local copies of the scripts that a job starts.
type Files struct {
	// Project is the local directory that is uploaded, or "".
	Project string
	// WorkDir is the job's work_dir.
	WorkDir string
	// InImage means that an absolute path is inside an image. Otherwise it is assumed to be on a shared file system.
	InImage bool
	// Uploads maps the name of each individually uploaded file to its local path.
	Uploads map[string]string
	// Templates maps the paths of a Nomad job's rendered templates, such as "local/job.sh", to their contents.
	Templates map[string]string
}

var (
	// filesDirPrefix matches the start of a path in the directory of the project and the uploads.
	filesDirPrefix = regexp.MustCompile(`^\$\{?(gangd\.)?GANGD_FILES_DIR\}?/`)
	// taskDirPrefix matches the start of a path in a Nomad task's directory "local".
	taskDirPrefix = regexp.MustCompile(`^(\$\{?(gangd\.)?NOMAD_TASK_DIR\}?|/?local)/`)
)

// read returns the content of the file that the job knows as name, or "" if it is not available.
func (f Files) read(name string) string {
	if text, found := f.Templates[filepath.Clean(taskDirPrefix.ReplaceAllString(name, "local/"))]; found {
		return text
	}
	if filesDirPrefix.MatchString(name) {
		name = filesDirPrefix.ReplaceAllString(name, "")
	} else if !filepath.IsAbs(name) {
		name = filepath.Join(f.WorkDir, name)
	}
	switch upload := f.Uploads[filepath.Clean(name)]; {
	case upload != "":
		return readScript(upload)
	case filepath.IsAbs(name) && !f.InImage:
		return readScript(name)
	case !filepath.IsAbs(name) && f.Project != "":
		return readScript(filepath.Join(f.Project, name))
	}
	return ""
}

// readScript returns the content of a small regular file, or else "".
func readScript(path string) string {
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() || info.Size() > maxScriptBytes {
		return ""
	}
	content, _ := os.ReadFile(path) // the upload or the node reports an unreadable file
	return string(content)
}
