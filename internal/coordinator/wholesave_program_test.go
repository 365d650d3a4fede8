package coordinator

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// saveProgram is a generated training program. It satisfies the assumptions in the training guide, with a settle time
// of one second.
type saveProgram struct {
	// Files has the names that each node writes, in order. The first node's may include bestFile.
	Files [][]string
	Style saveStyle
	// Keep is how many numbered saves are kept; 0 for all.
	Keep int
	// Pause is the time between two files, Lag is the delay of each node after the previous one, and Gap is the time
	// between saves.
	Pause, Lag, Gap time.Duration
	// Jitter shortens pauses and lags at random. Stalls makes some of them last up to a minute.
	Jitter, Stalls bool
	OnSignal       bool
	// Markers is how many nodes write markerFile. If only the first node writes it, that node waits until the others
	// have saved.
	Markers int
}

type saveStyle string

const (
	byRename    saveStyle = "rename"
	byOverwrite saveStyle = "overwrite"
	inNewFolder saveStyle = "folder"
	inNewFiles  saveStyle = "files"

	bestFile   = "best.pt"
	markerFile = "done"
	// tornContent is a file's content while it is being written.
	tornContent = -1
	writeTime   = 400 * time.Millisecond
)

func anyOf[T any](rng *rand.Rand, values ...T) T { return values[rng.IntN(len(values))] }

func upTo(rng *rand.Rand, d time.Duration) time.Duration {
	return time.Duration(rng.Int64N(int64(d) + 1))
}

func generateProgram(rng *rand.Rand) saveProgram {
	const longest = 8500 * time.Millisecond // plus the time to write and scan, this stays below ten times the settle time
	p := saveProgram{
		Files: make([][]string, 1+rng.IntN(4)), Style: anyOf(rng, byRename, byOverwrite, inNewFolder, inNewFiles), Keep: rng.IntN(3),
		Pause: upTo(rng, anyOf(rng, 0, longest, longest)), Lag: upTo(rng, anyOf(rng, 0, longest, longest)), Gap: 8*time.Second + upTo(rng, 30*time.Second),
		Jitter: rng.IntN(2) == 0, Stalls: rng.IntN(3) == 0, OnSignal: rng.IntN(3) == 0,
	}
	names := anyOf(rng, []string{"model", "optim", "sched", "rng", "ema", "data"}, []string{"part1", "part2", "part3", "part4", "part5", "part6"})[:1+rng.IntN(6)]
	sharded := rng.IntN(2) == 0
	others := anyOf(rng, 0, 1, len(names), len(names))
	for node := range p.Files {
		for i, name := range names {
			if suffix := map[bool]string{true: fmt.Sprint("-rank", node), false: "-" + "wxyz"[node:node+1]}[sharded]; node == 0 || i < others {
				p.Files[node] = append(p.Files[node], name+suffix+".pt")
			}
		}
	}
	p.Markers = anyOf(rng, 0, 0, 0, 0, 1, len(p.Files))
	if p.Markers > 0 {
		p.Pause *= 3 // with markers, gangd makes no assumption about timing
	}
	span := time.Duration(len(names))*(p.Pause+writeTime) + time.Duration(len(p.Files)-1)*p.Lag
	if rng.IntN(3) == 0 {
		p.Files[0] = slices.Insert(p.Files[0], rng.IntN(len(names)+1), bestFile)
		p.Gap = max(p.Gap, 13*time.Second, 2*span+2*time.Second)
	}
	if p.Markers == 0 {
		p.Gap = max(p.Gap, span/4, 20*time.Second*time.Duration(btoi(p.Stalls)))
	}
	if p.OnSignal && p.Markers == 0 { // any save may be the first answer to a stop signal
		p.Pause = p.Pause / 3
		p.Lag = p.Lag / 3
	}
	return p
}

func (p saveProgram) path(name string, save int) string {
	switch {
	case name == bestFile:
	case p.Style == inNewFolder:
		return fmt.Sprintf("checkpoint-%d/%s", 50*save, name)
	case p.Style == inNewFiles && name != markerFile:
		return fmt.Sprintf("step=%d-%s", 50*save, name)
	}
	return name
}

// diskStep is one operation of a save.
type diskStep struct {
	at   time.Time
	node int
	do   func(*memDisk, time.Time)
}

// operations returns the disk operations of one save, in order of time.
func (p saveProgram) operations(rng *rand.Rand, begin time.Time, save int, best bool) (steps []diskStep) {
	stalls := p.Stalls && (p.Markers > 0 || save > 1 && !slices.Contains(p.Files[0], bestFile))
	vary := func(d time.Duration) time.Duration {
		if stalls && rng.IntN(8) == 0 {
			return d + upTo(rng, time.Minute)
		}
		return d - upTo(rng, d/4)*time.Duration(btoi(p.Jitter))
	}
	ends := make([]time.Time, len(p.Files))
	for node, names := range p.Files {
		ends[node] = begin
		at := begin
		for _, name := range names {
			if name != bestFile || best {
				steps = append(steps, p.write(at, node, p.path(name, save), save)...)
				ends[node] = at.Add(writeTime)
				at = ends[node].Add(vary(p.Pause))
			}
		}
		begin = begin.Add(vary(p.Lag))
	}
	if p.Markers == 1 {
		ends[0] = slices.MaxFunc(ends, time.Time.Compare)
	}
	for node := range p.Markers {
		steps = append(steps, p.write(ends[node].Add(writeTime), node, p.path(markerFile, save)+fmt.Sprint(node), save)...)
		ends[node] = ends[node].Add(2 * writeTime)
	}
	for node, end := range ends {
		steps = append(steps, diskStep{end, node, func(d *memDisk, now time.Time) { p.prune(d, now, node, save-p.Keep) }})
	}
	slices.SortStableFunc(steps, func(a, b diskStep) int { return a.at.Compare(b.at) })
	return steps
}

func (p saveProgram) write(at time.Time, node int, name string, save int) []diskStep {
	target := name
	if p.Style == byRename {
		target += ".tmp"
	}
	return []diskStep{
		{at, node, func(d *memDisk, now time.Time) {
			f := d.touch(now, target, false)
			f.save = tornContent
			f.open = true
		}},
		{at.Add(writeTime), node, func(d *memDisk, now time.Time) {
			if target != name {
				d.remove(now, target)
				d.remove(now, name)
			}
			f := d.touch(now, name, false)
			f.save = save
			f.open = false
		}},
	}
}

func (p saveProgram) prune(d *memDisk, now time.Time, node, save int) {
	for _, name := range p.Files[node] {
		if old := p.path(name, save); p.Keep > 0 && old != name {
			top, _, _ := strings.Cut(old, "/")
			d.remove(now, top)
		}
	}
}

// wholeSave returns the number of the save that a restored directory holds, or an error if its files are not one
// complete save. bests records which saves wrote bestFile.
func (p saveProgram) wholeSave(d *memDisk, bests []bool) (save int, err error) {
	for name, f := range d.files {
		save = max(save, f.save)
		if f.save == tornContent {
			return 0, fmt.Errorf("%s is half-written", name)
		}
	}
	for _, name := range slices.Concat(p.Files...) {
		want := save
		for name == bestFile && !bests[want] {
			want--
		}
		if f := d.files[p.path(name, save)]; f == nil {
			return 0, fmt.Errorf("save %d lacks %s", save, name)
		} else if f.save != want {
			return 0, fmt.Errorf("save %d has the %s of save %d", save, name, f.save)
		}
	}
	return save, nil
}
