package launch

import (
	"path/filepath"

	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
)

// OutputDirs returns the directories that are merged into the run's output.
func (c *Config) OutputDirs() []taskdir.OutputDir { return c.d.OutputDirs() }

// OutputDirs returns GANGD_OUTPUT_DIR and, for a jobspec, alloc/data.
func (d *RunDraft) OutputDirs() []taskdir.OutputDir {
	dirs := []taskdir.OutputDir{d.outputDir(d.Task.Path, taskdir.RunOutput(d.Run), "")}
	if d.Overrides.Jobspec != nil {
		dirs = append(dirs, d.outputDir(string(d.Lane.AllocDir), "alloc/data", ".alloc-data"))
	}
	return dirs
}

func (d *RunDraft) outputDir(base, name, suffix string) taskdir.OutputDir {
	path := filepath.Join(base, name)
	paths := []string{path, d.sharedPaths(path)[0], "/" + name} // the last is below /local or /alloc
	return taskdir.OutputDir{Base: base, Name: name, Paths: paths, Suffix: suffix}
}
