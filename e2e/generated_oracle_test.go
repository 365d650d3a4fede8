package e2e

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
)

// storeRecovery is how long downloads may still fail after an outage of the store.
const storeRecovery = 20 * time.Second

// checkRunsOnce verifies that the program runs again after its own exit only if a retry is configured.
func (r *generatedRun) checkRunsOnce(j runJournal) {
	starts := make(map[[2]int]bool)
	for _, e := range j.ofKind("start") {
		run := [2]int{e.Attempt, e.Member}
		if starts[run] {
			r.t.Errorf("ran again: %s, for the second time", e)
		}
		starts[run] = true
	}

	failures := 0
	for attempt := 1; attempt < j.lastAttempt(); attempt++ {
		code, exited := j.ownExit(attempt, len(r.plan.Members))
		if !exited || r.mayBeSignalResponse(j, attempt, code) {
			continue
		}
		failures++
		if code == 0 || failures > r.plan.retries {
			r.t.Errorf("ran again: attempt %d exited by itself with %d, and attempt %d started", attempt, code, j.lastAttempt())
		}
	}
}

// mayBeSignalResponse reports whether gangd may have signaled the program before an exit. Such an exit cannot be
// distinguished from a response to the signal, so it does not count as the program's own. A failure also does not
// count if one peer's exit has started a restart while another peer was still running.
func (r *generatedRun) mayBeSignalResponse(j runJournal, attempt, code int) bool {
	exits := j.ofAttempt(attempt).ofKind("exit")
	racesStop := r.plan.timing == aroundExit && attempt == r.attempt
	racesRestart := len(exits) < len(r.plan.Members) && slices.ContainsFunc(exits, func(e journalEvent) bool { return e.Code == 0 })
	getsSignals := r.plan.every == everySecond && r.plan.Handler != noHandler
	return racesStop || getsSignals && (code == 0 || racesRestart)
}

// checkEnding verifies that the gang's state and exit code match the program's exit, unless a stop has ended the gang.
func (r *generatedRun) checkEnding(j runJournal, g client.Gang) {
	code, exited := j.ownExit(j.lastAttempt(), len(r.plan.Members))
	want := client.Failed
	switch {
	case r.plan.stop == stopCancel:
		want = client.Cancelled
	case r.plan.stop == stopMaxRun:
	case !exited:
		r.t.Errorf("wrong ending: the gang is %s, but its program has not exited by itself", g.State)
		return
	case code == 0:
		want = client.Succeeded
	case len(j.ofKind("exit").where(func(e journalEvent) bool { return e.Code != 0 })) <= r.plan.retries:
		r.t.Errorf("wrong ending: the gang is %s with a retry left", g.State)
	}
	if g.State != want {
		r.t.Errorf("wrong ending: the gang is %s, want %s", g.State, want)
	}

	reported := 0
	if len(g.Attempts) > 0 {
		reported = g.Attempts[len(g.Attempts)-1].ExitCode
	}
	if exited && reported != code {
		r.t.Errorf("wrong ending: the exit code is %d, want %d", reported, code)
	}
}

// checkFiles verifies that everything the program wrote can be downloaded.
func (r *generatedRun) checkFiles(j runJournal, g client.Gang) {
	options := [][]string{{}, {"-checkpoint"}}
	if g.State != client.Succeeded {
		options[0] = []string{"-partial"}
		for attempt := range j.lastAttempt() {
			options = append(options, []string{"-attempt", fmt.Sprint(attempt + 1)})
		}
	}

	var downloads []download
	missing := j.mustBeKept(g.State == client.Succeeded)
	for _, option := range options {
		if len(missing) == 0 && g.State != client.Succeeded {
			break
		}
		d := r.download(option)
		downloads = append(downloads, d)
		missing = slices.DeleteFunc(missing, d.has)
	}
	// Retry only the commands that reported an error.
	for i := range downloads {
		for len(missing) > 0 && downloads[i].err != nil && time.Since(r.batch.storeReturned) < storeRecovery {
			time.Sleep(time.Second)
			downloads[i] = r.download(options[i])
			missing = slices.DeleteFunc(missing, downloads[i].has)
		}
	}

	for _, e := range missing {
		r.t.Errorf("lost: %s", e)
	}
	if g.State == client.Succeeded {
		r.checkPlainNames(j, downloads[0], downloads[1])
	}
	if r.t.Failed() {
		for i, d := range downloads {
			r.t.Logf("download %v has %q, and printed:\n%s", options[i], d.names(), d.printed)
		}
	}
}

// mustBeKept returns the events of the files and directories that must be available for download.
func (j runJournal) mustBeKept(succeeded bool) runJournal {
	return j.ofKind("file", "directory").where(func(e journalEvent) bool {
		inCheckpoint := j.where(func(other journalEvent) bool { return other.Place == checkpointPlace })
		switch {
		case e.Place != checkpointPlace:
			return slices.Contains(keptPlaces, e.Place)
		case e.Kind == "directory": // a directory alone is not a save, and survives only in a final checkpoint
			besideFile := slices.ContainsFunc(inCheckpoint.ofAttempt(e.Attempt).ofKind("file"), func(f journalEvent) bool { return f.Member == e.Member })
			return succeeded && e.Attempt == j.lastAttempt() && besideFile
		}
		overwritten := slices.ContainsFunc(inCheckpoint.ofKind("open"), func(o journalEvent) bool { return o.Name == e.Name && o.SHA256 == e.SHA256 })
		return !overwritten // the program itself may overwrite a file after a restore
	})
}

// checkPlainNames verifies that, after a success, each unsuffixed file name holds the version from the newest attempt
// that wrote it.
func (r *generatedRun) checkPlainNames(j runJournal, output, checkpoint download) {
	isOutput := func(e journalEvent) bool { return e.Place != checkpointPlace && slices.Contains(keptPlaces, e.Place) }
	isFinalCheckpoint := func(e journalEvent) bool { return e.Place == checkpointPlace && e.Attempt == j.lastAttempt() }
	r.checkNewest(j.where(isOutput), output)
	r.checkNewest(j.where(isFinalCheckpoint), checkpoint)
}

func (r *generatedRun) checkNewest(j runJournal, d download) {
	byName := make(map[string]runJournal)
	for _, e := range j.ofKind("open", "file") {
		byName[e.Name] = append(byName[e.Name], e)
	}
	for name, versions := range byName {
		newest := versions.ofAttempt(versions.lastAttempt())
		closed := newest.ofKind("file")
		if len(closed) < len(newest.ofKind("open")) {
			continue // a member was stopped while it wrote the file
		}
		hasPlainName := func(e journalEvent) bool {
			return d.entries[name] == e.SHA256 || d.entries[fmt.Sprintf("rank-%d/%s", e.Member, name)] == e.SHA256
		}
		if !slices.ContainsFunc(closed, hasPlainName) {
			r.t.Errorf("not under its plain name: %s", closed[0])
		}
	}
	if len(byName) > 0 && d.err != nil {
		r.t.Errorf("download failed: %v", d.err)
	}
}

// download is the result of one `gangd download`.
type download struct {
	// entries maps each path to the SHA-256 of its content, or to "" for a directory.
	entries map[string]string
	// printed is the command's output, including its warnings.
	printed string
	err     error
}

func (r *generatedRun) download(options []string) download {
	parent, err := os.MkdirTemp(r.dir, "download-")
	must(r.t, err)
	defer os.RemoveAll(parent)
	dir := filepath.Join(parent, "files")

	d := download{entries: make(map[string]string)}
	d.printed, d.err = r.tryRun("gangd", slices.Concat([]string{"download"}, options, []string{r.id, dir})...)
	root, err := os.OpenRoot(dir) // symbolic links that point outside the download do not count
	if err != nil {
		return d
	}
	defer root.Close()
	must(r.t, fs.WalkDir(root.FS(), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || name == downloadMarker {
			return err
		}
		if entry.IsDir() {
			d.entries[name] = ""
		} else if content, err := root.ReadFile(name); err == nil {
			d.entries[name] = fmt.Sprintf("%x", sha256.Sum256(content))
		}
		return nil
	}))
	return d
}

// has reports whether the download has an entry's content under its name. The name may be in
// a folder, such as rank-1/, and its elements may have suffixes, such as .attempt-1.
func (d download) has(e journalEvent) bool {
	const suffix = `(\.[^/]+)?`
	pattern := regexp.MustCompile("(^|/)" + strings.ReplaceAll(regexp.QuoteMeta(e.Name), "/", suffix+"/") + suffix + "$")
	for name, sha := range d.entries {
		if sha == e.SHA256 && pattern.MatchString(name) {
			return true
		}
	}
	return false
}

func (d download) names() []string { return slices.Sorted(maps.Keys(d.entries)) }
