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

const id = gang.ID("train-00000000")

type files = deliverytest.Files

type fixture struct {
	*testing.T
	store *blob.Store
}

func newFixture(t *testing.T) fixture {
	store, err := blob.Open(t.Context(), "file://"+t.TempDir())
	l := fixture{t, store}
	l.must(err)
	t.Cleanup(func() { store.Close() })
	return l
}

func (l fixture) must(err error) {
	l.Helper()
	if err != nil {
		l.Fatal(err)
	}
}

func (l fixture) list(contents files) *dirtar.Listing {
	dir := l.TempDir()
	for name, content := range contents {
		l.must(os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644))
	}
	root, err := os.OpenRoot(dir)
	l.must(err)
	listing := new(dirtar.Listing)
	listing.Add(l.Context(), dirtar.Source{Root: root})
	l.Cleanup(listing.Close)
	return listing
}

func (l fixture) deliver(attempt, member int, output, checkpoint files) {
	ref := delivery.Ref{Gang: id, Attempt: attempt, Member: member}
	l.must(delivery.Upload{Ref: ref, Files: l.list(output), Checkpoint: l.list(checkpoint)}.Put(l.Context(), l.store))
}

// announce reports once that member 0 is uploading attempt 1. It needs a synctest bubble.
func (l fixture) announce() {
	ctx, stop := context.WithTimeout(l.Context(), time.Second)
	defer stop()
	delivery.Announce(ctx, l.store, delivery.Ref{Gang: id, Attempt: 1}, 0)
}

func TestList_MergesAttemptsAndMembers(t *testing.T) {
	l := newFixture(t)
	l.deliver(1, 0, files{"best": "1", "log": "1", "config": "same"}, files{"state": "unsaved"})
	l.deliver(1, 1, files{"log": "1 of member 1", "shard": "same"}, nil)
	l.deliver(2, 0, files{"log": "1"}, nil)
	l.deliver(3, 0, files{"log": "3", "config": "same"}, nil)
	l.deliver(3, 1, files{"log": "3 of member 1", "shard": "same"}, nil)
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
		c.record.ID = id
		c.record.Attempt = 3
		got, listing := deliverytest.Fetch(t, l.store, &c.record)
		if !maps.Equal(got, c.want) || listing.Warnings != nil || listing.Incomplete {
			t.Errorf("%s: got %q with %q, want %q", name, got, listing.Warnings, c.want)
		}
	}

	succeeded := &gang.Record{ID: id, Attempt: 3, State: gang.Succeeded}
	if got, err := (delivery.Reader{Store: l.store}).ListPartial(t.Context(), succeeded, 0); err != nil || got.Attempt != 2 || len(got.Parts) != 1 {
		t.Errorf("the newest attempt that did not succeed is %+v, %v", got, err)
	}
}

func TestPut_StoresAnUnchangedFileOnce(t *testing.T) {
	l := newFixture(t)
	model := strings.Repeat("weights ", 1<<18)
	l.deliver(1, 0, files{"a": "1", "model": model, "z": "1"}, nil)
	l.deliver(2, 0, files{"a": strings.Repeat("2", 1000), "b": "new", "model": model}, nil)
	var stored int64
	l.must(l.store.Walk(t.Context(), gang.ResultPrefix(id), func(o blob.Object) error {
		stored += o.Bytes
		return nil
	}))
	got, _ := deliverytest.Fetch(t, l.store, &gang.Record{ID: id, Attempt: 2})
	if got["model"] != model || stored > int64(len(model))*11/10 {
		t.Errorf("the store has %d bytes for a model of %d, and returns %d", stored, len(model), len(got["model"]))
	}
}

func TestPut_ReportsAFileThatItCannotRead(t *testing.T) {
	l := newFixture(t)
	dir := t.TempDir()
	l.must(errors.Join(os.WriteFile(dir+"/a", []byte("12"), 0o644), os.WriteFile(dir+"/b", []byte("3"), 0o644)))
	root, err := os.OpenRoot(dir)
	l.must(err)
	listing := new(dirtar.Listing)
	defer listing.Close()
	listing.Add(t.Context(), dirtar.Source{Root: root})
	l.must(os.Truncate(dir+"/a", 1))
	l.must(delivery.Upload{Ref: delivery.Ref{Gang: id, Attempt: 1}, Files: listing, Checkpoint: l.list(nil)}.Put(t.Context(), l.store))
	if got, out := deliverytest.Fetch(t, l.store, &gang.Record{ID: id, Attempt: 1}); !maps.Equal(got, files{"b": "3"}) || !out.Incomplete {
		t.Errorf("got %q in %+v", got, out)
	}
}

func TestList_WaitsOnlyForAnUploadThatReportsProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newFixture(t)
		g := &gang.Record{ID: id, Attempt: 1}
		l.announce()
		if _, out := deliverytest.Fetch(t, l.store, g); out.UploadingUntil == 0 || out.Incomplete {
			t.Errorf("during the upload: %+v", out)
		}
		time.Sleep(time.Hour)
		if _, out := deliverytest.Fetch(t, l.store, g); out.UploadingUntil != 0 || !out.Incomplete {
			t.Errorf("an hour after its last report: %+v", out)
		}
	})
}

// A suspended S3 server executes its pending requests in any order.
func TestList_IgnoresProgressThatArrivesAfterTheManifest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newFixture(t)
		l.deliver(1, 0, files{"model": "1"}, nil)
		l.announce()
		if got, out := deliverytest.Fetch(t, l.store, &gang.Record{ID: id, Attempt: 1}); len(got) != 1 || out.UploadingUntil != 0 {
			t.Errorf("got %q in %+v", got, out)
		}
	})
}
