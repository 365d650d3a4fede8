package launch

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/plugins/driver/container"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
)

// HasTree reports whether a gang's processes get a private mount tree. They never do behind a launcher, which may be
// a sandbox or a setuid program, or in a container, which has its own mounts.
func HasTree(c lane.Config, o *gang.Overrides) bool {
	return !c.Wrapped() && os.Geteuid() == 0 && (o.Jobspec.HasChroot() || len(o.Destinations()) > 0)
}

// HidesAllocDir reports whether a mount covers the allocation directory, as /data or /local does if that
// holds Nomad's data_dir. The ranks then need AllocMount.
func (d *RunDraft) HidesAllocDir() bool {
	hides := func(target string) bool { return strings.HasPrefix(string(d.Lane.AllocDir), target+"/") }
	if d.Image != nil {
		return slices.ContainsFunc(d.volumeBinds(), func(b container.Bind) bool { return hides(b.Target) })
	}
	tree := d.tree(d.Task.Path, d.Lane.AllocDir.Shared())
	return tree != nil && slices.ContainsFunc(tree.Binds, func(b process.TreeBind) bool { return hides(b.Target) })
}

// tree returns the mounts of a process, or nil. task and alloc are the host paths of its task directory and NOMAD_ALLOC_DIR.
func (d *RunDraft) tree(task, alloc string) *process.Tree {
	if !HasTree(d.Lane, &d.Overrides) {
		return nil
	}
	// Under Nomad's exec driver the task directory is the root, so each path must work from both.
	chroot := d.Overrides.Jobspec.HasChroot()
	var inTask, atRoot []process.TreeBind
	addInTask := func(b process.TreeBind, target string) {
		for _, b.Target = range slices.Compact(append([]string{target}, d.sharedPaths(target)...)) {
			inTask = append(inTask, b)
		}
	}
	for _, v := range d.Overrides.Destinations() {
		b := process.TreeBind{Source: gang.VolumePath(v.Source), Target: filepath.Join("/", v.Destination), ReadOnly: v.ReadOnly}
		if chroot || filepath.IsAbs(v.Destination) {
			atRoot = append(atRoot, b)
		}
		if rest, inAlloc := strings.CutPrefix(b.Target, "/alloc/"); inAlloc && (chroot || strings.HasPrefix(v.Destination, "../")) {
			addInTask(b, filepath.Join(alloc, rest))
		} else if chroot || !filepath.IsAbs(v.Destination) {
			addInTask(b, filepath.Join(task, b.Target))
		}
	}
	var chrootOnly []process.TreeBind
	if chroot {
		addInTask(process.TreeBind{Source: alloc}, filepath.Join(task, "alloc"))
		chrootOnly = chrootBinds(task, alloc, d.Overrides.Jobspec.Files)
	}
	keep := d.sharedPaths(task, d.Task.Join(taskdir.Output), d.ModelDir, d.IsolationEnv["TMPDIR"], "/proc")
	if d.Lane.Resident() {
		keep = append(keep, string(d.LaneDir))
	}
	return &process.Tree{Binds: slices.Concat(inTask, chrootOnly, atRoot), Own: append([]string{task, alloc}, d.TempDirs...), Keep: keep}
}

// chrootBinds returns the binds that put a task's directories and templates at the root.
func chrootBinds(task, alloc string, files []gang.JobspecFile) []process.TreeBind {
	binds := []process.TreeBind{
		{Source: filepath.Join(task, "local"), Target: "/local"},
		{Source: filepath.Join(task, "secrets"), Target: "/secrets"},
		{Source: alloc, Target: "/alloc"},
	}
	for _, file := range files {
		if first, _, _ := strings.Cut(file.Destination, "/"); !slices.Contains([]string{"local", "secrets", "alloc"}, first) {
			// The job may have deleted the file by the time of a `gangd exec`.
			binds = append(binds, process.TreeBind{Source: filepath.Join(task, file.Destination), Target: "/" + file.Destination, Optional: true})
		}
	}
	return binds
}
