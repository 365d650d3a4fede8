package spool

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/internal/store/delivery"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
)

func TestUploader_OutlastsAnOutageOfAnyLength(t *testing.T) {
	for _, age := range []time.Duration{71 * time.Hour, 1000 * time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			l := newLab(t, t.TempDir())
			state := l.uploader.StateDir
			url := blob.WithID("file://"+l.storeDir, "id")
			l.draft.Run.BlobUrl = url
			l.register()
			l.run("printf weights >$out/model")
			l.keep()
			time.Sleep(time.Second) // entries are named after the time
			must(t, KeepLog(l.alloc, l.laneDir, Log{BlobURL: url, Segments: map[string][]byte{"logs/0": []byte("line")}}))
			l.uploadNew()
			go l.uploader.retryDeferred(t.Context())

			if len(l.entries()) != 2 || HasPendingUploads(state) || !HasFailingUploads(state) {
				t.Fatalf("the spool has %v, pending = %t, failing = %t; want two failing entries", l.entries(), HasPendingUploads(state), HasFailingUploads(state))
			}
			if uploads := l.uploader.Uploads(); len(uploads) != 1 || !uploads[0].Failing || uploads[0].Problem == "" {
				t.Errorf("Uploads() = %v, want one failing upload with a problem", uploads)
			}
			for _, dir := range l.entries() {
				must(t, os.Chtimes(dir, time.Time{}, time.Now().Add(-age)))
			}
			if HasFailingUploads(state) != (age < 72*time.Hour) {
				t.Errorf("after %v, failing = %t; want true only for 72 hours", age, HasFailingUploads(state))
			}

			time.Sleep(3 * time.Minute)
			must(t, os.WriteFile(filepath.Join(l.storeDir, blob.IDKey), []byte(`"id"`), 0o644))
			time.Sleep(2 * time.Minute)
			l.requireOutput(files{"model": "weights"})
			if log, err := os.ReadFile(l.storeDir + "/logs/0"); string(log) != "line" || l.uploader.Uploads() != nil {
				t.Errorf("the log has %q, %v; the node reports %v", log, err, l.uploader.Uploads())
			}
		})
	}
}

func TestLimitOutages_LimitsEachOutageButNotTheUpload(t *testing.T) {
	for outage, fails := range map[time.Duration]bool{40 * time.Second: false, 2 * time.Minute: true} {
		synctest.Test(t, func(t *testing.T) {
			dir := t.TempDir()
			id, err := blob.Identify(t.Context(), "file://"+dir)
			must(t, err)
			store, err := blob.Open(t.Context(), blob.WithID("file://"+dir, id))
			must(t, err)
			defer store.Close()
			ctx, stop := limitOutages(t.Context(), time.Minute, func(error) {})
			defer stop()
			for i := 0; i < 3 && err == nil; i++ {
				idFile := filepath.Join(dir, blob.IDKey)
				must(t, os.Rename(idFile, idFile+".away"))
				time.AfterFunc(outage, func() { _ = os.Rename(idFile+".away", idFile) })
				err = store.Replace(ctx, "key", nil, "text/plain")
				time.Sleep(time.Hour)
			}
			if (err != nil) != fails {
				t.Errorf("outages of %v: got %v", outage, err)
			}
		})
	}
}

func TestUpload_DoesNotRetryATruncatedLog(t *testing.T) {
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, logFile), nil, 0o600))
	must(t, new(Uploader).uploadEntry(t.Context(), dir, func(error) {}))
}

func TestUpload_DistrustsFilesThatWereNotFlushedBeforeAReboot(t *testing.T) {
	for _, flushed := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			l := newLab(t, t.TempDir())
			l.draft.CheckpointDirs = []taskdir.OutputDir{{Base: string(l.alloc), Name: "saves", Kind: taskdir.KindCheckpoint}}
			l.register()
			l.run("printf 1 >$out/model; mkdir ../saves; printf 2 >../saves/state")
			tree := checkpoint.Tree{Files: []checkpoint.File{{Path: "state", Mode: 0o644}}}
			plan := &checkpoint.PartPlan{Ranks: 1, World: 1, Dirs: map[int]checkpoint.PlannedDir{0: {Tree: tree}}}
			_, err := Keep(l.alloc, l.laneDir, Outcome{Succeeded: true, Final: plan})
			must(t, err)
			entry := l.entries()[0]
			r, err := readRun(entry)
			must(t, err)
			if flushed {
				flush(t.Context(), entry, r)
			}
			rebooted := bytes.Replace(gang.Encode(r), []byte(link.BootID()), []byte("earlier"), 1)
			must(t, os.WriteFile(filepath.Join(entry, runFile), rebooted, 0o600))

			warnings := l.requireOutput(files{"model": "1", "state": "2"})
			m, err := delivery.Read(t.Context(), l.store(), delivery.Ref{Gang: "sea-1", Attempt: 1})
			must(t, err)
			final, err := checkpoint.UncommittedFinalParts(t.Context(), l.store(), "sea-1")
			must(t, err)
			if m.Unflushed == flushed || (warnings == nil) != flushed || (final != nil) != flushed {
				t.Errorf("flushed %t: the manifest is %+v, and the final checkpoint has %v", flushed, m, final)
			}
		})
	}
}

func TestUpload_KeepsAnEarlierUploadIfARebootRevivesItsEntry(t *testing.T) {
	l := newLab(t, t.TempDir())
	l.register()
	l.run("printf weights >$out/model")
	l.keep()
	entry := l.entries()[0]
	backup := t.TempDir() + "/entry"
	must(t, os.CopyFS(backup, os.DirFS(entry)))
	l.requireOutput(files{"model": "weights"})

	r, err := readRun(backup)
	must(t, err)
	r.BootID = "earlier"
	must(t, os.WriteFile(filepath.Join(backup, runFile), gang.Encode(r), 0o600), os.Truncate(backup+"/0/model", 0))
	must(t, os.Rename(backup, entry+"-revived"))
	l.requireOutput(files{"model": "weights"})
}

// runOfRelease05 is a run file as release 0.5 wrote it. It lists an output directory, a project, a checkpoint
// directory and the task directory.
const runOfRelease05 = `{"gang":"sea-1","attempt":1,"member":0,"blob_url":%q,"dirs":[
	{"base":%[2]q,"name":"local/output/sea-1-1","paths":["/local/output/sea-1-1"],"suffix":""},
	{"base":%[2]q,"name":"local/files","paths":["/local/files"],"suffix":".project","baseline":{".":{},"src":{}}},
	{"base":%[2]q,"name":".","paths":[%[2]q],"suffix":".task","baseline":{".":{"o":0},"alloc":{"x":true},"local":{"x":true},"secrets":{"x":true}}},
	{"base":%[2]q,"name":"local/saves/checkpoint","resumable":true,"paths":["/run/gangd-rank/checkpoint"],"suffix":".rank-0"}]}`

func TestUpload_ReadsTheSpoolOfRelease05(t *testing.T) {
	const wrote = `mkdir -p local/files/src local/saves/checkpoint secrets
		printf 1 >$out/a; printf 2 >local/files/b; printf 3 >c; printf 4 >local/saves/checkpoint/d; touch secrets/token`
	const spooled = `entry=../../.gangd-partial-output/1-lane; mkdir $entry $entry/2; mv ../.gangd/run/run.json $entry
		mv $out $entry/0; mv local/files $entry/1; mv c $entry/2; mv local/saves/checkpoint $entry/3`
	for name, script := range map[string]string{"a killed keeper": wrote, "an entry of the spool": wrote + "; " + spooled} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t, t.TempDir())
			l.register()
			description := fmt.Appendf(nil, runOfRelease05, l.draft.Run.BlobUrl, l.draft.Task.Path)
			must(t, os.WriteFile(filepath.Join(l.alloc.CurrentRun(), runFile), description, 0o600))
			l.run(script)
			l.keep()
			if warnings := l.requireOutput(files{"a": "1", "b": "2", "c": "3", "d": "4"}); warnings != nil {
				t.Errorf("got warnings %q, want none", warnings)
			}
		})
	}
}
