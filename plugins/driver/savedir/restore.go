package savedir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

const maxLinksBytes = 1 << 20

// Member describes the ranks of one node: Ranks of World, starting at First.
type Member struct {
	First, Ranks, World int
	Settings            taskconfig.Checkpoint
}

// Plan distributes a checkpoint among a member's ranks. The zero value is a fresh start.
type Plan struct {
	// Downloads has each needed file once, with its path relative to the root.
	Downloads []checkpoint.File

	placements map[int][]placement // by rank
	sameWorld  bool
}

// placement is one file in a rank's directory.
type placement struct {
	name   string
	owner  int // the rank that saved it
	holder int // the rank into whose directory it is downloaded
}

// Plan gives each rank its own files and the shared files of other ranks. savedWorld
// is the number of ranks that saved them. The error wraps checkpoint.ErrUnusable.
func (m Member) Plan(files []checkpoint.File, savedWorld int) (Plan, error) {
	p := Plan{placements: make(map[int][]placement), sameWorld: savedWorld == m.World}
	isPrivate := privateFiles(files, savedWorld, m.Settings.Layout)
	if i := slices.IndexFunc(files, isPrivate); i >= 0 && !p.sameWorld {
		return Plan{}, fmt.Errorf(`%w: %d ranks each saved a file like %s, and this attempt has %d; set checkpoint_layout = "shared" if the program can load that`,
			checkpoint.ErrUnusable, savedWorld, files[i].Path, m.World)
	}
	downloaded := make(map[checkpoint.File]int)
	for rank := m.First; rank < m.First+m.Ranks; rank++ {
		view := make(map[string]checkpoint.File)
		for _, f := range files {
			if _, taken := view[f.Path]; f.Rank == rank || !taken && !isPrivate(f) {
				view[f.Path] = f
			}
		}
		for _, name := range slices.Sorted(maps.Keys(view)) {
			f := view[name]
			holder, known := downloaded[f]
			if !known {
				if holder = f.Rank; holder < m.First || holder >= m.First+m.Ranks {
					holder = rank
				}
				downloaded[f] = holder
				f.Path = Name(holder) + "/" + name
				p.Downloads = append(p.Downloads, f)
			}
			p.placements[rank] = append(p.placements[rank], placement{name, f.Rank, holder})
		}
	}
	return p, nil
}

// privateFiles returns a test for files that only their owner needs: by default,
// those of which every rank has a counterpart. torch.distributed.checkpoint is the
// exception, since any rank may read any of its files.
func privateFiles(files []checkpoint.File, world int, layout taskconfig.Layout) func(checkpoint.File) bool {
	if layout != taskconfig.LayoutAuto {
		return func(checkpoint.File) bool { return layout == taskconfig.LayoutPerRank }
	}
	writers, owners := make(map[int]bool), make(map[string]map[int]bool)
	for _, f := range files {
		p := pattern(f.Path)
		if owners[p] == nil {
			owners[p] = make(map[int]bool)
		}
		writers[f.Rank], owners[p][f.Rank] = true, true
	}
	oneEach := len(files) == world && len(writers) == world
	return func(f checkpoint.File) bool {
		extension := path.Ext(f.Path)
		return extension != dcpData && extension != dcpMetadata && (oneEach || len(owners[pattern(f.Path)]) == world)
	}
}

// Open completes the ranks' directories once the plan's downloads are in root, whose
// absolute path is at, and starts to track them.
func (m Member) Open(root *os.Root, at string, p Plan) ([]*Dir, error) {
	dirs := make([]*Dir, m.Ranks)
	for local := range dirs {
		rank := m.First + local
		dirs[local] = &Dir{rank: rank, path: filepath.Join(at, Name(rank)), settings: m.Settings, borrowed: listing{}, aliases: listing{}}
		if err := dirs[local].linkShared(root, p.placements[rank]); err != nil {
			return nil, fmt.Errorf("restore the checkpoint of rank %d: %w", rank, err)
		}
	}
	for _, d := range dirs {
		if err := errors.Join(d.restoreLinks(root), d.track(root, p)); err != nil {
			return nil, fmt.Errorf("restore the checkpoint of rank %d: %w", d.rank, err)
		}
	}
	return dirs, nil
}

func (d *Dir) linkShared(root *os.Root, placements []placement) error {
	for _, p := range placements {
		if p.holder == d.rank {
			continue
		}
		to := path.Join(Name(d.rank), p.name)
		if err := errors.Join(root.MkdirAll(path.Dir(to), 0o755), root.Link(path.Join(Name(p.holder), p.name), to)); err != nil {
			return err
		}
	}
	return root.MkdirAll(Name(d.rank), 0o755)
}

// restoreLinks replaces linksFile by the symbolic links that it lists.
func (d *Dir) restoreLinks(root *os.Root) error {
	file := path.Join(Name(d.rank), linksFile)
	f, err := root.Open(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer f.Close()
	var targets map[string]string
	if err := json.NewDecoder(io.LimitReader(f, maxLinksBytes)).Decode(&targets); err != nil {
		return fmt.Errorf("%w: %s: %w", checkpoint.ErrUnusable, linksFile, err)
	}
	for name, target := range targets {
		link := path.Join(Name(d.rank), name)
		if err := errors.Join(root.MkdirAll(path.Dir(link), 0o755), root.Symlink(target, link)); err != nil {
			return fmt.Errorf("%w: %w", checkpoint.ErrUnusable, err)
		}
	}
	return root.Remove(file)
}

// track sorts the restored files into the rank's own and borrowed ones.
func (d *Dir) track(root *os.Root, plan Plan) error {
	files, err := list(root, Name(d.rank))
	if err != nil {
		return err
	}
	for _, p := range plan.placements[d.rank] {
		switch {
		case p.owner == d.rank:
		case p.name == linksFile:
			for name, v := range files {
				if v.link {
					d.borrowed[name] = v
				}
			}
		case p.holder == d.rank:
			d.borrowed[p.name] = files[p.name]
		default:
			d.aliases[p.name] = files[p.name]
		}
	}
	d.current, err = d.list(root)
	d.saved, d.baseline = d.current, d.current
	if plan.sameWorld {
		d.previous = shapeOf(slices.Collect(maps.Keys(d.current)))
	}
	return err
}
