// Package launchers makes torchrun, DeepSpeed, Accelerate and JAX join a gang without options.
//
// Only torchrun takes its rendezvous from variables, which package launch sets. For the others, a sitecustomize module
// on PYTHONPATH edits the options that the launcher has parsed. That works in any Python environment, and however the
// launcher is started, unless a script replaces PYTHONPATH. The hook then fails a run whose launcher cannot join.
//
// The same sitecustomize module keeps the bytecode of a project's packages in the tenant's cache.
package launchers

import (
	"archive/zip"
	"context"
	"embed"
	"fmt"
	"io/fs"
	"strings"
	"sync"

	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
)

// archiveName is the file in NOMAD_TASK_DIR that holds the modules. Python writes no cache files for an archive.
const archiveName = ".gangd-launchers.zip"

//go:embed python/*.py python/gangd_launchers/*.py
var sources embed.FS

// Hook puts the Python modules on the PYTHONPATH of a run with protocol "none".
type Hook struct {
	launch.RunOnly
	// Processes lists the lane's processes.
	Processes func() []int
	Post      func(machine.Event)
}

func (h Hook) PrepareRun(ctx context.Context, d *launch.RunDraft) error {
	if d.Lane.Resident() || d.Lane.LauncherLen > 0 { // a template's launcher decides what the program sees
		return nil
	}
	content, err := archive()
	if err == nil {
		err = d.Task.WriteLocal(archiveName, content)
	}
	if err != nil {
		return fmt.Errorf("write the Python modules for launchers: %w", err)
	}
	d.PythonPath = d.Task.Local(archiveName)
	if d.Run.GetWorld() > 1 {
		go h.guard(ctx, machine.AttemptOf(d.Run), d.Lane.Ranks() > 1)
	}
	return nil
}

// archive returns the modules as a ZIP file. It is not compressed, so that Python need not load zlib.
var archive = sync.OnceValues(func() (string, error) {
	var content strings.Builder
	w := zip.NewWriter(&content)
	err := fs.WalkDir(sources, "python", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		source, err := sources.ReadFile(name)
		if err != nil {
			return err
		}
		file, err := w.CreateHeader(&zip.FileHeader{Name: strings.TrimPrefix(name, "python/"), Method: zip.Store})
		if err != nil {
			return err
		}
		_, err = file.Write(source)
		return err
	})
	if err == nil {
		err = w.Close()
	}
	return content.String(), err
})
