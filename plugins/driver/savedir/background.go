package savedir

import (
	"path"
	"slices"
	"strings"
	"time"
)

const (
	// backgroundAfter is for how many settle times a file must keep changing before the signal.
	backgroundAfter = 3
	// maxLogGrowth is how many bytes a log may gain in that time. A save writes faster.
	maxLogGrowth = 256 << 10
)

// textExtensions are those of logs and metrics, as opposed to saves that are written slowly.
var textExtensions = []string{".csv", ".err", ".jsonl", ".out", ".tsv", ".txt"}

// background tracks files that the program writes continuously, and that would keep
// the directory from ever settling.
type background struct {
	// streaks is nil until DetectBackground is called.
	streaks map[string]streak
	// logs are treated as logs in this save, whatever their names.
	logs map[string]bool
	// state names the rank's only file, if it is continuously replaced. Every version is complete.
	state string
}

// streak is a series of changes to one file, each within the settle time of the last.
type streak struct {
	began, latest time.Time
	first         version
	replaced      bool
}

func (b *background) observe(name string, v version, now time.Time, settle time.Duration) {
	if b.streaks == nil {
		return
	}
	s, known := b.streaks[name]
	if !known || now.Sub(s.latest) > settle {
		s = streak{began: now, first: v}
	}
	s.latest = now
	s.replaced = s.replaced || v.file != s.first.file
	b.streaks[name] = s
}

// DetectBackground exempts continuously written files from settling. It must not be called
// after the signal. A state file qualifies only in a gang of one rank, because those of
// several ranks would be caught at different steps.
func (d *Dir) DetectBackground(onlyRank bool) {
	if d.background.streaks == nil {
		d.background = background{streaks: map[string]streak{}, logs: map[string]bool{}}
	}
	for name, s := range d.background.streaks {
		v := d.entries[name]
		if v == nil || s.latest.Sub(s.began) < backgroundAfter*d.settings.Settle {
			continue
		}
		growth := v.bytes - s.first.bytes
		nested := path.Dir(name) != "."
		appended := !s.replaced && growth > 0 && growth <= maxLogGrowth
		hidden := strings.HasPrefix(name, ".") && isTemporary(name)
		isText := slices.Contains(textExtensions, path.Ext(name))
		switch {
		case (nested || isText) && appended, hidden && (appended || v.bytes <= maxLogGrowth):
			d.background.logs[name] = true
		case onlyRank && s.replaced && !nested && d.holdsOnly(name):
			d.background.state = name
		}
	}
}

func (d *Dir) holdsOnly(name string) bool {
	for other, e := range d.entries {
		if other != name && !e.mode.IsDir() && !isTemporary(other) && !d.treatsAsLog(other) {
			return false
		}
	}
	return !isTemporary(name)
}

// replacesState reports whether a change to the file is part of replacing the state file.
func (b *background) replacesState(name string) bool {
	return b.state != "" && (name == b.state || isTemporary(name))
}
