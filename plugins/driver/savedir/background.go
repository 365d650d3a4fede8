package savedir

import (
	"path"
	"strings"
	"time"
)

const (
	// backgroundAfter is for how many settle times a file must keep changing before the signal.
	backgroundAfter = 3
	// maxLogGrowth is how many bytes a log may gain in that time. A save writes faster.
	maxLogGrowth = 256 << 10
)

// background tracks files that the program writes continuously, and that would keep
// the directory from ever settling.
type background struct {
	streaks map[string]streak
	// logs are left out of this save.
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

// ResetBackground begins the observation that precedes a signal.
func (d *Dir) ResetBackground() {
	d.background = background{streaks: map[string]streak{}, logs: map[string]bool{}}
}

func (d *Dir) extendStreaks(files listing, now time.Time) {
	streaks := d.background.streaks
	if streaks == nil {
		return
	}
	for name, s := range streaks {
		if now.Sub(s.latest) > d.settings.Settle {
			delete(streaks, name)
		}
	}
	for _, name := range files.changedSince(d.current) {
		s, known := streaks[name]
		if !known {
			s = streak{began: now, first: files[name]}
		}
		s.latest, s.replaced = now, s.replaced || files[name].inode != s.first.inode
		streaks[name] = s
	}
}

// DetectBackground exempts continuously written files from settling. It must not be called
// after the signal. A state file qualifies only in a gang of one rank, because those of
// several ranks would be caught at different steps.
func (d *Dir) DetectBackground(onlyRank bool) {
	for name, s := range d.background.streaks {
		v, exists := d.current[name]
		if !exists || s.latest.Sub(s.began) < backgroundAfter*d.settings.Settle {
			continue
		}
		growth, nested := v.bytes-s.first.bytes, path.Dir(name) != "."
		appended := !s.replaced && growth > 0 && growth <= maxLogGrowth
		switch {
		case nested && appended, strings.HasPrefix(name, ".") && isTemporary(name) && (appended || v.bytes <= maxLogGrowth):
			d.background.logs[name] = true
			delete(d.current, name)
		case onlyRank && s.replaced && !nested && d.current.holdsOnly(name):
			d.background.state = name
		}
	}
}

func (l listing) holdsOnly(name string) bool {
	for other := range l {
		if other != name && !isTemporary(other) {
			return false
		}
	}
	return !isTemporary(name)
}

// replacesState reports whether a change to the file is part of replacing the state file.
func (b *background) replacesState(name string) bool {
	return b.state != "" && (name == b.state || isTemporary(name))
}
