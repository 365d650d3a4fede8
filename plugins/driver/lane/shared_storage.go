package lane

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"
)

// SharedPaths returns the template's writable mounts that other nodes may share, as the keeper sees them.
func (c Config) SharedPaths() (paths []string) {
	if c.Checkpoint.SharedDir != "" {
		paths = append(paths, c.Checkpoint.SharedDir)
	}
	for _, m := range c.Mounts {
		if !m.ReadOnly {
			paths = append(paths, m.Target)
		}
	}
	if c.SeesMounts() {
		return paths
	}
	local := []string{"/dev", "/proc", "/run", "/sys", string(c.AllocDir), c.Node.WeightsDir}
	for _, m := range launcherMounts(c.Args[:c.LauncherLen-1]) {
		contains := func(dir string) bool { return dir != "" && strings.HasPrefix(filepath.Clean(m.Source)+"/", dir+"/") }
		if !m.ReadOnly && filepath.IsAbs(m.Source) && !slices.ContainsFunc(local, contains) {
			paths = append(paths, m.Source)
		}
	}
	return paths
}

// launcherMounts reads the sources of the bind mounts in the arguments of Docker, Podman, Apptainer or bubblewrap.
func launcherMounts(args []string) (mounts []Mount) {
	for i, arg := range args {
		flag, value, joined := strings.Cut(arg, "=")
		if !joined && i+1 < len(args) {
			value = args[i+1]
		}
		switch flag {
		case "-v", "--volume":
			mounts = append(mounts, parseBind(value))
		case "-B", "--bind":
			for bind := range strings.SplitSeq(value, ",") {
				mounts = append(mounts, parseBind(bind))
			}
		case "--mount":
			options := make(map[string]string)
			for option := range strings.SplitSeq(value, ",") {
				key, text, _ := strings.Cut(option, "=")
				options[key] = cmp.Or(text, "true")
			}
			mounts = append(mounts, Mount{Source: cmp.Or(options["source"], options["src"]), ReadOnly: cmp.Or(options["readonly"], options["ro"]) == "true"})
		}
	}
	return mounts
}

// parseBind reads SOURCE[:TARGET[:OPTIONS]].
func parseBind(text string) Mount {
	parts := append(strings.SplitN(text, ":", 3), "", "")
	return Mount{Source: parts[0], Target: parts[1], ReadOnly: slices.Contains(strings.Split(parts[2], ","), "ro")}
}
