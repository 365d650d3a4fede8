package savedir

import (
	"path"
	"slices"
	"strings"
	"time"
)

const (
	// backgroundAfter is how long a file must keep changing before the signal to count as background activity. Its
	// unit is the settle time.
	backgroundAfter = 3
	// maxLogGrowth is how many bytes a log may grow in that time. A save is written faster.
	maxLogGrowth = 256 << 10
)

// textExtensions are the file extensions of logs and metrics. They distinguish those from saves that are written slowly.
var textExtensions = []string{".csv", ".err", ".jsonl", ".out", ".tsv", ".txt"}

// background tracks files that the program writes continuously, and that would keep
// the directory from ever settling.
type background struct {
	// streaks is nil until DetectLogs is called.
	streaks map[string]streak
	// logs holds the files that are treated as logs in this save, regardless of their names.
	logs map[string]bool
	// stateFile is the name of the rank's only file, if the program continuously replaces that file. Every version of
	// it is complete.
	stateFile string
}

// streak is a sequence of changes to one file, each of which came within the settle time of the previous one.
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

// DetectLogs finds the text files that the program continuously appends to, so that they do not keep the directory
// from settling. A file loses that exemption when it stops growing, because it may be a save. DetectLogs must not be
// called after a signal.
func (d *Dir) DetectLogs() {
	for name, s := range d.longStreaks() {
		switch {
		case !slices.Contains(textExtensions, path.Ext(name)):
		case d.scannedAt-s.latest.UnixMilli() > d.settings.Settle.Milliseconds():
			delete(d.background.logs, name)
		case s.isAppended(d.entries[name].version):
			d.background.logs[name] = true
		}
	}
}

// DetectBackground is like DetectLogs, for a program that is about to be signalled. Such a program is not saving, so
// other continuously written files are exempt too. A state file qualifies only in a gang of one rank, because the
// state files of several ranks would be captured at different steps.
func (d *Dir) DetectBackground(onlyRank bool) {
	d.DetectLogs()
	for name, s := range d.longStreaks() {
		v := d.entries[name].version
		nested := path.Dir(name) != "."
		hidden := strings.HasPrefix(name, ".") && isTemporary(name)
		switch {
		case nested && s.isAppended(v), hidden && (s.isAppended(v) || v.bytes <= maxLogGrowth):
			d.background.logs[name] = true
		case onlyRank && s.replaced && !nested && d.holdsOnly(name):
			d.background.stateFile = name
		}
	}
}

// longStreaks returns the streaks of existing files that have lasted for backgroundAfter. Its first call begins to track them.
func (d *Dir) longStreaks() map[string]streak {
	if d.background.streaks == nil {
		d.background = background{streaks: map[string]streak{}, logs: map[string]bool{}}
	}
	long := make(map[string]streak)
	for name, s := range d.background.streaks {
		if d.entries[name] != nil && s.latest.Sub(s.began) >= backgroundAfter*d.settings.Settle {
			long[name] = s
		}
	}
	return long
}

// isAppended reports whether the file has grown as slowly as a log.
func (s streak) isAppended(current version) bool {
	growth := current.bytes - s.first.bytes
	return !s.replaced && growth > 0 && growth <= maxLogGrowth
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
	return b.stateFile != "" && (name == b.stateFile || isTemporary(name))
}
