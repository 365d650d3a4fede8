package keeper

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
)

// inputDir has the files that runs were given, below the task's directory. Runners only
// read there.
const inputDir = "local/inputs"

// fetchInputs gets the files of a run, for all ranks of the lane.
func (r *ranks) fetchInputs(ctx context.Context, run *linkpb.Run) error {
	if len(run.GetInputs()) == 0 {
		return nil
	}
	inputs := make(map[string]gang.Artifact)
	for name, a := range run.GetInputs() {
		inputs[name] = gang.Artifact{Key: a.GetKey(), SHA256: a.GetSha256(), Bytes: a.GetBytes()}
	}
	if err := gang.CheckInputs(inputs); err != nil {
		return fmt.Errorf("%w: %w", machine.ErrInput, err)
	}
	from, err := blob.Open(ctx, run.GetBlobUrl())
	if err != nil {
		return fmt.Errorf("fetch the inputs: %w", err)
	}
	defer from.Close()
	if err := makeDir(r.cfg.TaskDir, runInputDir(run), nil); err != nil {
		return err
	}
	into, err := openDir(r.cfg.TaskDir, runInputDir(run))
	if err != nil {
		return err
	}
	defer into.Close()
	for name, a := range inputs {
		err := fetchInput(ctx, from, a, into, name)
		if errors.Is(err, blob.ErrNotFound) || errors.Is(err, blob.ErrDamaged) {
			err = fmt.Errorf("%w: %w", machine.ErrInput, err)
		}
		if err == nil {
			err = own(into, name, r.user)
		}
		if err != nil {
			return fmt.Errorf("fetch the input %s: %w", name, err)
		}
	}
	return nil
}

func fetchInput(ctx context.Context, from *blob.Store, a gang.Artifact, into *os.Root, name string) error {
	f, err := into.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(from.Fetch(ctx, a, f), f.Close())
}

// runInputDir is where the files of a run lie, below the task's directory.
func runInputDir(run *linkpb.Run) string { return filepath.Join(inputDir, runName(run)) }

// inputPaths are those files, by their names.
func inputPaths(run *linkpb.Run, taskDir string) map[string]string {
	paths := make(map[string]string)
	for name := range run.GetInputs() {
		paths[name] = filepath.Join(taskDir, runInputDir(run), name)
	}
	p, _ := pipelineOf(run)
	for name := range p.Inputs {
		paths[name] = filepath.Join(taskDir, runInputDir(run), name)
	}
	return paths
}
