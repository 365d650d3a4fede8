package launch

import (
	"path/filepath"

	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
)

// OutputDirs returns the directories that are merged into the run's output.
func (c *Config) OutputDirs() []taskdir.OutputDir { return c.d.OutputDirs() }

// OutputDirs returns GANGD_OUTPUT_DIR, a jobspec's alloc/data, and what the program has written in
// GANGD_FILES_DIR or in a working directory that is the task's.
func (d *RunDraft) OutputDirs() []taskdir.OutputDir {
	dirs := []taskdir.OutputDir{d.outputDir(d.Task.Path, taskdir.RunOutput(d.Run), "")}
	if d.Overrides.Jobspec != nil {
		dirs = append(dirs, d.outputDir(string(d.Lane.AllocDir), "alloc/data", ".alloc-data"))
	}
	if d.FilesBaseline != nil && !d.Lane.Resident() { // a runner names its own results
		changes := d.outputDir(d.Task.Path, taskdir.Files, ".project")
		changes.Baseline = d.FilesBaseline
		dirs = append(dirs, changes)
	}
	if d.TaskDirBaseline != nil {
		additions := d.outputDir(d.Task.Path, ".", ".task")
		additions.Paths = []string{d.Task.Path}
		additions.Baseline = d.TaskDirBaseline
		dirs = append(dirs, additions)
	}
	return dirs
}

func (d *RunDraft) outputDir(base, name, suffix string) taskdir.OutputDir {
	path := filepath.Join(base, name)
	paths := []string{path, d.sharedPaths(path)[0], "/" + name} // the last is below /local or /alloc
	return taskdir.OutputDir{Base: base, Name: name, Paths: paths, Suffix: suffix}
}
