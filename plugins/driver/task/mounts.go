package task

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
)

// mountsOf validates a task's volume_mount blocks, and orders them parents first.
func mountsOf(task plugin.TaskConfig, stateDir string) (mounts []lane.Mount, err error) {
	for _, m := range task.Mounts {
		target := filepath.Clean(m.TaskPath)
		if !filepath.IsAbs(target) {
			target = filepath.Join(task.TaskDir(), target)
		}
		switch {
		case m.Propagation == "bidirectional":
			return nil, fmt.Errorf(`volume_mount %s: propagation_mode must be "private" or "host-to-task"`, m.TaskPath)
		case containsPath(stateDir, target):
			return nil, fmt.Errorf("volume_mount %s: the destination is inside state_dir; choose another", m.TaskPath)
		case target == filepath.Clean(m.HostPath) && !m.ReadOnly: // such a mount hides nothing
		case containsPath(target, stateDir) || containsPath(target, task.TaskDir()):
			return nil, fmt.Errorf("volume_mount %s: the destination would hide state_dir or the task directory; choose another", m.TaskPath)
		}
		mounts = append(mounts, lane.Mount{Source: m.HostPath, Target: target, ReadOnly: m.ReadOnly, FollowHost: m.Propagation == "host-to-task"})
	}
	slices.SortStableFunc(mounts, func(a, b lane.Mount) int { return cmp.Compare(a.Target, b.Target) })
	return mounts, nil
}

func containsPath(dir, path string) bool {
	relative, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(relative)
}

// withMounts calls f in a new mount namespace, which the processes that f starts inherit. The host never sees the
// mounts, and they end with the last of those processes. The processes get the same view of alloc as the task's lane.
func withMounts(alloc allocdir.Dir, task string, mounts []lane.Mount, f func() error) error {
	if len(mounts) == 0 && !alloc.Guarded() {
		return f()
	}
	return process.OnDisposableThread(func() error {
		if err := process.UnshareMounts(); err != nil {
			return fmt.Errorf("create a mount namespace, as for volume_mount, which requires root: %w", err)
		}
		if err := alloc.Enter(task); err != nil {
			return err
		}
		if err := bindAll(mounts); err != nil {
			return fmt.Errorf("volume_mount: %w", err)
		}
		return f()
	})
}

func bindAll(mounts []lane.Mount) error {
	// All sources are opened first, because one mount may hide the source of another.
	var sources []*os.File
	for _, m := range mounts {
		source, err := os.OpenFile(m.Source, unix.O_PATH, 0)
		if err != nil {
			return err
		}
		defer source.Close()
		sources = append(sources, source)
	}
	for i, m := range mounts {
		if err := bind(sources[i], m); err != nil {
			return fmt.Errorf("mount %s at %s: %w", m.Source, m.Target, err)
		}
	}
	return nil
}

func bind(source *os.File, m lane.Mount) error {
	if err := process.MakeMountPoint(source, m.Target); err != nil {
		return err
	}
	if err := unix.Mount(fmt.Sprintf("/proc/self/fd/%d", source.Fd()), m.Target, "", unix.MS_BIND|unix.MS_REC, ""); err != nil {
		return err
	}
	if !m.FollowHost {
		if err := unix.Mount("", m.Target, "", unix.MS_PRIVATE|unix.MS_REC, ""); err != nil {
			return err
		}
	}
	if m.ReadOnly {
		return process.MakeReadOnly(m.Target)
	}
	return nil
}
