package delivery_test

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/delivery"
	"github.com/gangd/gangd/internal/store/delivery/deliverytest"
	"github.com/gangd/gangd/internal/store/dirtar"
)

const gangID = gang.ID("train-00000000")

type files = deliverytest.Files

type fixture struct {
	*testing.T
	store *blob.Store
}

func newFixture(t *testing.T) fixture {
	store, err := blob.Open(t.Context(), "file://"+t.TempDir())
	f := fixture{t, store}
	f.must(err)
	t.Cleanup(func() { store.Close() })
	return f
}

func (f fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f fixture) list(contents files) *dirtar.Listing {
	dir := f.TempDir()
	for name, content := range contents {
		f.must(os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644))
	}
	root, err := os.OpenRoot(dir)
	f.must(err)
	listing := new(dirtar.Listing)
	listing.Add(f.Context(), dirtar.Source{Root: root})
	f.Cleanup(listing.Close)
	return listing
}

func (f fixture) deliver(attempt, member int, output, checkpoint files) {
	ref := delivery.Ref{Gang: gangID, Attempt: attempt, Member: member}
	f.must(delivery.Upload{Ref: ref, Files: f.list(output), Checkpoint: f.list(checkpoint)}.Put(f.Context(), f.store))
}

// announce reports once that member 0 is uploading attempt 1. It needs a synctest bubble.
func (f fixture) announce() {
	ctx, stop := context.WithTimeout(f.Context(), time.Second)
	defer stop()
	delivery.Announce(ctx, f.store, delivery.Ref{Gang: gangID, Attempt: 1}, 0)
}

func TestList_MergesAttemptsAndMembers(t *testing.T) {
	f := newFixture(t)
	f.deliver(1, 0, files{"best": "1", "log": "1", "config": "same"}, files{"state": "unsaved"})
	f.deliver(1, 1, files{"log": "1 of member 1", "shard": "same"}, nil)
	f.deliver(2, 0, files{"log": "1"}, nil)
	f.deliver(3, 0, files{"log": "3", "config": "same"}, nil)
	f.deliver(3, 1, files{"log": "3 of member 1", "shard": "same"}, nil)
	newest := files{"log": "3", "log.member-1": "3 of member 1", "config": "same", "shard": "same"}
	all := files{"best": "1", "log.attempt-2": "1", "log.attempt-1.member-1": "1 of member 1", "checkpoint.attempt-1/state": "unsaved"}
	maps.Copy(all, newest)
	wrong := []gang.Attempt{{N: 1, WrongFrom: 1}, {N: 2, WrongFrom: 1}}

	for name, c := range map[string]struct {
		record gang.Record
		want   files
	}{
		"a program's success":   {gang.Record{State: gang.Succeeded, MoreOutput: true}, all},
		"a failure":             {gang.Record{State: gang.Failed}, all},
		"a runner's success":    {gang.Record{State: gang.Succeeded}, newest},
		"earlier wrong results": {gang.Record{State: gang.Failed, Attempts: wrong}, newest},
	} {
		c.record.ID = gangID
		c.record.Attempt = 3
		got, listing := deliverytest.Fetch(t, f.store, &c.record)
		if !maps.Equal(got, c.want) || listing.Warnings != nil || listing.Incomplete {
			t.Errorf("%s: got %q with %q, want %q", name, got, listing.Warnings, c.want)
		}
	}

	succeeded := &gang.Record{ID: gangID, Attempt: 3, State: gang.Succeeded}
	if got, err := (delivery.Reader{Store: f.store}).ListPartial(t.Context(), succeeded, 0); err != nil || got.Attempt != 2 || len(got.Parts) != 1 {
		t.Errorf("ListPartial = %+v, %v, want attempt 2 with one part", got, err)
	}
}

func TestPut_StoresAnUnchangedFileOnce(t *testing.T) {
	f := newFixture(t)
	model := strings.Repeat("weights ", 1<<18)
	f.deliver(1, 0, files{"a": "1", "model": model, "z": "1"}, nil)
	f.deliver(2, 0, files{"a": strings.Repeat("2", 1000), "b": "new", "model": model}, nil)
	var stored int64
	f.must(f.store.Walk(t.Context(), gang.ResultPrefix(gangID), func(o blob.Object) error {
		stored += o.Bytes
		return nil
	}))
	got, _ := deliverytest.Fetch(t, f.store, &gang.Record{ID: gangID, Attempt: 2})
	if got["model"] != model || stored > int64(len(model))*11/10 {
		t.Errorf("the store has %d bytes for a model of %d bytes, and returned %d bytes; want the model stored once", stored, len(model), len(got["model"]))
	}
}

func TestPut_ReportsAFileThatItCannotRead(t *testing.T) {
	f := newFixture(t)
	dir := t.TempDir()
	f.must(errors.Join(os.WriteFile(dir+"/a", []byte("12"), 0o644), os.WriteFile(dir+"/b", []byte("3"), 0o644)))
	root, err := os.OpenRoot(dir)
	f.must(err)
	listing := new(dirtar.Listing)
	defer listing.Close()
	listing.Add(t.Context(), dirtar.Source{Root: root})
	f.must(os.Truncate(dir+"/a", 1))
	f.must(delivery.Upload{Ref: delivery.Ref{Gang: gangID, Attempt: 1}, Files: listing, Checkpoint: f.list(nil)}.Put(t.Context(), f.store))
	if got, out := deliverytest.Fetch(t, f.store, &gang.Record{ID: gangID, Attempt: 1}); !maps.Equal(got, files{"b": "3"}) || !out.Incomplete {
		t.Errorf("got the files %q and the listing %+v, want only b, and Incomplete set", got, out)
	}
}

func TestList_WaitsOnlyForAnUploadThatReportsProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		g := &gang.Record{ID: gangID, Attempt: 1}
		f.announce()
		if _, out := deliverytest.Fetch(t, f.store, g); out.UploadingUntil == 0 || out.Incomplete {
			t.Errorf("the listing during the upload is %+v, want UploadingUntil set", out)
		}
		time.Sleep(time.Hour)
		if _, out := deliverytest.Fetch(t, f.store, g); out.UploadingUntil != 0 || !out.Incomplete {
			t.Errorf("the listing an hour after the last report is %+v, want Incomplete set and no upload in progress", out)
		}
	})
}

// A progress report can arrive after the manifest, because a suspended S3 server executes its pending requests in any order.
func TestList_IgnoresProgressThatArrivesAfterTheManifest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.deliver(1, 0, files{"model": "1"}, nil)
		f.announce()
		if got, out := deliverytest.Fetch(t, f.store, &gang.Record{ID: gangID, Attempt: 1}); len(got) != 1 || out.UploadingUntil != 0 {
			t.Errorf("got the files %q and the listing %+v, want one file and no upload in progress", got, out)
		}
	})
}
