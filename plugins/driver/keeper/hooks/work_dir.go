package hooks

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/gangd/gangd/internal/store/dirtar"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
)

// WorkDir notes what the task directory holds if a gang with its own command or files starts there. What the
// program adds is then output. For a Nomad job without files, the directory is scratch space, as in Nomad.
// It must follow the hooks that create entries there, and precede PartialOutput.
type WorkDir struct{ launch.RunOnly }

func (WorkDir) PrepareRun(_ context.Context, d *launch.RunDraft) error {
	o := &d.Overrides
	ownCommand := o.Command != "" || o.Args != nil
	ownProgram := len(o.Files) > 0 || ownCommand && o.Jobspec == nil
	startsInTaskDir := d.Lane.Container == nil && d.Program.Dir == d.Lane.TaskDir
	if !ownProgram || !startsInTaskDir || d.Lane.Resident() {
		return nil
	}
	entries, err := os.ReadDir(d.Task.Path)
	if err != nil {
		return fmt.Errorf("list the working directory: %w", err)
	}
	// Mount points are created only when the ranks start.
	excluded := []string{"alloc"}
	for _, name := range destinations(&d.LaneDraft) {
		if !filepath.IsLocal(name) || filepath.Clean(name) == "." {
			continue
		}
		top, _, _ := strings.Cut(filepath.Clean(name), "/")
		excluded = append(excluded, top)
	}
	for _, entry := range entries {
		excluded = append(excluded, entry.Name())
	}
	uid := os.Geteuid()
	if d.Task.User != nil {
		uid = d.Task.User.UID
	}
	d.TaskDirBaseline = dirtar.Excluding(excluded, uid)
	return nil
}
