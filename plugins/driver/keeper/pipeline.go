package keeper

import (
	"archive/tar"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strconv"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/dirtar"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
)

// pipelineOf decodes a run's array index and inputs. fetchOutputs reports the error
// before any rank starts, so later callers can ignore it.
func pipelineOf(run *linkpb.Run) (p gang.PipelineRun, err error) {
	if len(run.GetPipeline()) > 0 {
		err = json.Unmarshal(run.GetPipeline(), &p)
	}
	return p, err
}

// addPipelineEnv sets the variables of an array element or a dependant.
func (r *ranks) addPipelineEnv(env map[string]string, run *linkpb.Run) {
	if r.cfg.Protocol != taskconfig.ProtocolNone { // a warm runner would keep the previous gang's values
		env["GANGD_ARRAY_ID"], env["GANGD_ARRAY_INDEX"], env["GANGD_ARRAY_SIZE"], env["GANGD_INPUT_DIR"] = "", "", "", ""
	}
	p, _ := pipelineOf(run)
	if a := p.Array; a != nil {
		env["GANGD_ARRAY_ID"], env["GANGD_ARRAY_INDEX"], env["GANGD_ARRAY_SIZE"] = string(a.ID), strconv.Itoa(a.Index), strconv.Itoa(a.Size)
	}
	if len(p.Inputs) > 0 {
		env["GANGD_INPUT_DIR"] = filepath.Join(r.cfg.TaskDir, runInputDir(run))
	}
}

// fetchOutputs downloads the outputs of a run's dependencies into its input directory.
func (r *ranks) fetchOutputs(ctx context.Context, run *linkpb.Run) error {
	p, err := pipelineOf(run)
	if err != nil || len(p.Inputs) == 0 {
		return err
	}
	if err := makeDir(r.cfg.TaskDir, runInputDir(run), nil); err != nil {
		return err
	}
	dir, err := openDir(r.cfg.TaskDir, runInputDir(run))
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := dir.Chmod(".", 0o700); err != nil {
		return err
	}
	if err := fetchParts(blob.WithProgress(ctx, &r.downloadedBytes), run.GetBlobUrl(), p.Inputs, dir); err != nil {
		return err
	}
	err = fs.WalkDir(dir.FS(), ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		return own(dir, name, r.user)
	})
	return errors.Join(err, own(dir, ".", r.user)) // last, so that the user cannot interfere with the walk
}

func fetchParts(ctx context.Context, blobURL string, inputs map[string][]gang.InputPart, dir *os.Root) error {
	store, err := blob.Open(ctx, blobURL)
	if err != nil {
		return err
	}
	defer store.Close()
	byPath := make(map[string][]gang.InputPart)
	for name, parts := range inputs {
		for _, part := range parts {
			at := path.Join(name, part.Element)
			byPath[at] = append(byPath[at], part)
		}
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelFiles)
	for at, parts := range byPath {
		group.Go(func() error {
			for _, part := range parts { // members are merged in order
				if err := fetchPart(ctx, store, part, dir, at); err != nil {
					return fmt.Errorf("download input %s: %w", at, blameInput(err))
				}
			}
			return nil
		})
	}
	return group.Wait()
}

// blameInput marks the errors that every attempt would meet.
func blameInput(err error) error {
	for _, permanent := range []error{blob.ErrNotFound, blob.ErrDamaged, dirtar.ErrInvalid, tar.ErrHeader, fs.ErrExist} {
		if errors.Is(err, permanent) {
			return fmt.Errorf("%w: %w", machine.ErrInput, err)
		}
	}
	return err
}

func fetchPart(ctx context.Context, store *blob.Store, part gang.InputPart, dir *os.Root, at string) error {
	if !part.Directory {
		if err := dir.MkdirAll(path.Dir(at), 0o755); err != nil {
			return err
		}
		return fetchInput(ctx, store, part.Artifact, dir, at)
	}
	if err := dir.MkdirAll(at, 0o755); err != nil {
		return err
	}
	into, err := dir.OpenRoot(at)
	if err != nil {
		return err
	}
	defer into.Close()
	return dirtar.UnpackMember(into, part.Member, func(w io.Writer) error { return store.Fetch(ctx, part.Artifact, w) })
}
