package launch

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/store/dirtar"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
)

// OutputDirs returns the directories in which the run writes, with their state before it starts. An earlier directory
// takes precedence in the merged output, and is moved before a later one that contains it.
func (d *RunDraft) OutputDirs() ([]taskdir.OutputDir, error) {
	dirs := []taskdir.OutputDir{d.inTask(taskdir.RunOutput(d.Run), taskdir.KindRun, "")}
	if d.Lane.Resident() { // a runner names its own results
		return dirs, nil
	}
	if d.Overrides.Jobspec != nil {
		dirs = append(dirs, d.allocData())
	}
	if d.FilesBaseline != nil {
		project := d.inTask(taskdir.Files, taskdir.KindRun, ".project")
		project.Baseline = maps.Clone(d.FilesBaseline)
		dirs = append(dirs, project)
	}

	compared := slices.Concat(d.CheckpointDirs, d.containerDirs(), d.laneDirs())
	for _, dir := range compared {
		if err := recordBaseline(dir); err != nil {
			return nil, err
		}
	}
	dirs = slices.Concat(dirs, compared, d.linkTargets())
	d.withholdGivenFiles(dirs)
	return dirs, nil
}

// allocData returns a Nomad job's alloc/data. Nomad created that directory, so it must remain for the lane's next gang.
func (d *RunDraft) allocData() taskdir.OutputDir {
	data := d.inAlloc("alloc/data", taskdir.KindLane, ".alloc-data")
	data.Paths = append(data.Paths, d.Task.Join("alloc/data"), d.Task.Local("alloc/data"))
	data.Baseline = dirtar.Baseline{}
	data.Baseline.KeepCaches()
	return data
}

// recordBaseline adds a directory's current content to its baseline, if the directory exists and has a baseline.
func recordBaseline(dir taskdir.OutputDir) error {
	if dir.Baseline == nil {
		return nil
	}
	root, err := taskdir.Open(dir.Base, dir.Name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer root.Close()
	return dir.Baseline.Record(root)
}

// laneDirs returns the output directories that outlast a run:
//
//   - The task directory, in which a Nomad job starts.
//   - Its local/ directory, which is the program's home directory and the parent of its project.
//   - alloc/, for a Nomad job and for any program that starts there.
func (d *RunDraft) laneDirs() []taskdir.OutputDir {
	task := d.inTask(".", taskdir.KindLane, ".task")
	task.Paths = slices.DeleteFunc(task.Paths, func(path string) bool { return path == "/" })
	task.Baseline = d.newBaseline(task, "alloc", "local", "private", "secrets", "tmp")

	home := d.inTask("local", taskdir.KindLane, ".home")
	var gangdDirs []string
	for _, name := range []string{taskdir.Files, taskdir.RunOutput(d.Run), taskdir.RunCheckpoints(d.Run), taskdir.RunInputs(d.Run)} {
		gangdDirs = append(gangdDirs, strings.TrimPrefix(name, "local/"))
	}
	home.Baseline = d.newBaseline(home, gangdDirs...)
	home.Baseline.MarkHome()

	dirs := []taskdir.OutputDir{task, home}
	alloc := d.inAlloc("alloc", taskdir.KindLane, ".alloc")
	start := cmp.Or(d.Program.ContainerDir, d.Program.Dir) + "/"
	startsInAlloc := slices.ContainsFunc(alloc.Paths, func(path string) bool { return strings.HasPrefix(start, path+"/") })
	if d.Overrides.Jobspec != nil || startsInAlloc {
		alloc.Baseline = d.newBaseline(alloc, "data", "logs", "tmp")
		dirs = append(dirs, alloc)
	}
	return dirs
}

// newBaseline returns a baseline for dir that excludes the given names, and the volumes and templates in dir.
// Templates may hold secrets.
func (d *RunDraft) newBaseline(dir taskdir.OutputDir, excluded ...string) dirtar.Baseline {
	b := dirtar.Baseline{}
	b.MarkOnlyNew() // Nomad renders the operator's templates again when their secrets change
	b.Exclude(excluded...)
	paths := d.Lane.MountTargets()
	for _, name := range d.Destinations() {
		paths = append(paths, d.Task.Join(name))
	}
	for _, path := range paths {
		if name, err := filepath.Rel(dir.Paths[0], path); err == nil && name != "." && filepath.IsLocal(name) {
			b.Exclude(name)
		}
	}
	if d.neverRoot() {
		b.ExcludeRoot(d.Task.User.UID)
	}
	return b
}

// Destinations returns the paths of the gang's volumes and templates. Relative paths are in the task directory.
func (d *LaneDraft) Destinations() []string {
	var names []string
	if d.Lane.Container == nil { // a container's volumes start at its root
		for _, v := range d.Overrides.Destinations() {
			names = append(names, v.Destination)
		}
	}
	if j := d.Overrides.Jobspec; j != nil {
		for _, file := range j.Files {
			names = append(names, file.Destination)
		}
	}
	return names
}

// systemDirs are an image's system directories, which are not output. They matter only if the program starts in the
// root directory.
var systemDirs = []string{"bin", "dev", "etc", "lib", "lib64", "opt", "proc", "run", "sbin", "sys", "tmp", "usr", "var"}

// containerDirs returns the home and start directories in each rank's writable layer.
func (d *RunDraft) containerDirs() []taskdir.OutputDir {
	var dirs []taskdir.OutputDir
	for local, c := range d.Containers {
		if d.sharesLayer(local) {
			continue
		}
		suffix := ""
		if local > 0 {
			suffix = fmt.Sprintf(".rank-%d", int(d.Run.GetFirstRank())+local)
		}
		inLayer := func(path string, kind taskdir.DirKind, suffix string) taskdir.OutputDir {
			return taskdir.OutputDir{Base: c.Layer, Name: filepath.Join(".", path), Kind: kind, Paths: []string{path}, Suffix: suffix}
		}
		home := inLayer(c.Home, taskdir.KindLane, ".home"+suffix)
		start := inLayer(c.Dir, taskdir.KindLane, cmp.Or(suffix, ".workdir"))
		home.Baseline = layerBaseline(home, start)
		home.Baseline.MarkHome()
		start.Baseline = layerBaseline(start, home)
		if c.Dir != c.Home {
			dirs = append(dirs, start)
		}
		dirs = append(dirs, home, inLayer("/", taskdir.KindScratch, ""))
	}
	return dirs
}

// layerBaseline returns the baseline of dir in a writable layer. It excludes other if that is a subdirectory of dir.
func layerBaseline(dir, other taskdir.OutputDir) dirtar.Baseline {
	b := dirtar.Baseline{}
	b.MarkOverlay()
	b.MarkOnlyNew()
	if dir.Name == "." {
		b.Exclude(systemDirs...)
	}
	if name, err := filepath.Rel(dir.Name, other.Name); err == nil && name != "." && filepath.IsLocal(name) {
		b.Exclude(name)
	}
	return b
}

// linkTargets returns the lane's other directories, to which the output may have links.
func (d *RunDraft) linkTargets() []taskdir.OutputDir {
	dirs := []taskdir.OutputDir{
		d.inTask(taskdir.RunInputs(d.Run), taskdir.KindInput, ""),
		d.inTask("tmp", taskdir.KindScratch, ""),
		d.inAlloc("alloc", taskdir.KindScratch, ""),
	}
	dirs[2].Baseline = dirtar.Baseline{}
	dirs[2].Baseline.Exclude("logs")
	temp := taskdir.OutputDir{Base: d.Lane.AllocDir.Temp(), Name: ".", Kind: taskdir.KindScratch, Paths: slices.Clone(d.TempDirs)}
	if path := d.IsolationEnv["TMPDIR"]; path != "" {
		temp.Paths = append(temp.Paths, path)
	}
	if d.CacheDir.Base != "" {
		dirs = append(dirs, d.CacheDir)
	}
	return append(dirs, temp)
}

func (d *RunDraft) inTask(name string, kind taskdir.DirKind, suffix string) taskdir.OutputDir {
	return d.outputDir(d.Task.Path, name, kind, suffix)
}

func (d *RunDraft) inAlloc(name string, kind taskdir.DirKind, suffix string) taskdir.OutputDir {
	return d.outputDir(string(d.Lane.AllocDir), name, kind, suffix)
}

func (d *RunDraft) outputDir(base, name string, kind taskdir.DirKind, suffix string) taskdir.OutputDir {
	path := filepath.Join(base, name)
	paths := []string{path, d.sharedPaths(path)[0], filepath.Join("/", name)} // a Nomad job sees /local and /alloc
	return taskdir.OutputDir{Base: base, Name: name, Kind: kind, Paths: paths, Suffix: suffix}
}
