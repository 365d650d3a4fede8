package keeper

import (
	"os"
	"regexp"
	"slices"

	"github.com/gangd/gangd/plugins/driver/process"
)

// allocMount is where all members of a gang that can use MPI see their allocation directory. mpirun sends
// its working directory and arguments to the other members, whose directories have other host paths.
const allocMount = "/run/gangd-alloc"

// mountAllocDir mounts the allocation directory at allocMount, if the ranks can see mounts.
func (r *ranks) mountAllocDir() {
	if !r.seesMounts() || r.cfg.AllocDir == "" {
		return
	}
	err := r.spawner.Mount(func() (*os.Root, error) { return os.OpenRoot(string(r.cfg.AllocDir)) }, allocMount)
	if err != nil {
		r.log.Warn("the allocation directory has another path on each member", "error", err)
	}
	r.allocMounted.Store(err == nil)
}

// sharedPaths replaces the allocation directory with allocMount in each text, if it is mounted. Both paths work.
func (r *ranks) sharedPaths(texts ...string) []string {
	if !r.allocMounted.Load() {
		return texts
	}
	allocDir := regexp.MustCompile(regexp.QuoteMeta(string(r.cfg.AllocDir)) + `(/|:|$)`)
	texts = slices.Clone(texts)
	for i, text := range texts {
		texts[i] = allocDir.ReplaceAllString(text, allocMount+"$1")
	}
	return texts
}

// withSharedPaths applies sharedPaths to a rank's command.
func (r *ranks) withSharedPaths(c process.Command) process.Command {
	c.Path, c.Dir = r.sharedPaths(c.Path)[0], r.sharedPaths(c.Dir)[0]
	c.Argv, c.Env = r.sharedPaths(c.Argv...), r.sharedPaths(c.Env...)
	return c
}

// sharedPathMounts returns Apptainer's arguments for the directories below allocMount.
func (r *ranks) sharedPathMounts() []string {
	if !r.allocMounted.Load() {
		return nil
	}
	dirs := r.sharedPaths(r.cfg.TaskDir, r.cfg.AllocDir.Shared())
	return slices.Concat(bindMount(dirs[0], false), bindMount(dirs[1], false))
}
