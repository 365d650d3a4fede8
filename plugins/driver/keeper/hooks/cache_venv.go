package hooks

import (
	"cmp"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
	"github.com/gangd/gangd/plugins/driver/tenantcache"
)

const (
	envLinkMode = "UV_LINK_MODE"
	venvName    = ".venv"
	// These limit the search for uv in a project's shell scripts.
	maxScripts, maxScriptBytes = 8, 64 << 10
)

var (
	// uvCommand matches the commands with which uv creates a project's environment.
	uvCommand = regexp.MustCompile(`\buv\s+(-\S+\s+)*(run|sync|venv)\b`)
	// venvCommand matches Python's own command for that, which refuses a symbolic link.
	venvCommand = regexp.MustCompile(`-m\s*venv\b`)
	scriptPath  = regexp.MustCompile(`[\w./-]+\.(sh|bash|sbatch|slurm)\b`)
)

// createsVenvWithUV reports whether a gang's commands leave the creation of its environment to uv.
func createsVenvWithUV(commands string) bool {
	return uvCommand.MatchString(commands) && !venvCommand.MatchString(commands)
}

// shellScripts returns the start of each of the project's shell scripts that commands name. dir is the project's path.
func shellScripts(dir string, project *os.Root, commands string) string {
	var text strings.Builder
	for _, path := range scriptPath.FindAllString(commands, maxScripts) {
		if _, script, err := taskdir.OpenFile(project, dir, path); err == nil {
			text.WriteString("\n")
			_, _ = io.CopyN(&text, script, maxScriptBytes) // a shorter script yields io.EOF
			script.Close()
		}
	}
	return text.String()
}

// linkVenv makes the project's .venv a symbolic link to a directory on the cache's mount, if the gang starts uv at the
// top of its project. uv then installs packages as hard links, which cannot cross mounts, instead of copying
// gigabytes. scratch is the ranks' path of the lease's scratch directory. linkVenv reports whether it made the link.
func linkVenv(d *launch.LaneDraft, env map[string]string, lease *tenantcache.Lease, scratch string) bool {
	inProject := d.FilesBaseline != nil && cmp.Or(d.Program.ContainerDir, d.Program.Dir) == d.Task.Join(taskdir.Files)
	if !inProject || env["UV_PROJECT_ENVIRONMENT"] != "" {
		return false
	}
	project, err := taskdir.Open(d.Task.Path, taskdir.Files)
	if err != nil {
		return false
	}
	defer project.Close()
	commands := strings.Join(slices.Concat(d.Program.Argv, []string{d.Overrides.Setup}), " ")
	if !createsVenvWithUV(commands + shellScripts(d.Task.Join(taskdir.Files), project, commands)) {
		return false
	}
	target, err := os.OpenRoot(filepath.Join(lease.View(), lease.Scratch()))
	if err != nil {
		return false
	}
	defer target.Close()
	err = d.Task.User.Do(func() error {
		if err := target.Mkdir(venvName, 0o755); err != nil {
			return err
		}
		return project.Symlink(filepath.Join(scratch, venvName), venvName)
	})
	if err != nil { // the project may have its own .venv
		return false
	}
	d.FilesBaseline = maps.Clone(d.FilesBaseline)
	d.FilesBaseline.Exclude(venvName)
	return true
}
