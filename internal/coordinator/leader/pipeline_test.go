package leader

import (
	"context"
	"errors"
	"testing"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/store/archive"
	"github.com/gangd/gangd/internal/store/blob"
)

func TestArray_ArchivedIsVisibleToItsTenant(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
		const id gang.ID = "draft-00000000"
		store, err := blob.Open(ctx, "file://"+t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		defer store.Close()
		h.loop.cfg.Archive = &archive.Archive{Store: store}
		for _, index := range []int{5, 10} {
			record := gang.Record{ID: id.Element(index), State: gang.Succeeded, Tenant: "acme", Array: &gang.ArrayElement{ID: id, Index: index, Size: 2}}
			if err := h.loop.cfg.Archive.Keep(ctx, ganginfo.Status{Record: record, Spec: &gang.Spec{Array: "10,5"}}); err != nil {
				t.Fatal(err)
			}
		}
		for tenant, want := range map[string]int{"": 2, "acme": 2, "other": 0} {
			if found, err := h.loop.Array(ctx, id, tenant); len(found) != want || errors.Is(err, gang.ErrNotFound) != (want == 0) {
				t.Errorf("tenant %q sees %d elements: %v", tenant, len(found), err)
			}
			in := msg.SubmitRequest{Specs: []gang.Spec{{Tenant: tenant, After: []gang.Dependency{{Gang: string(id)}}}}}
			if err := h.loop.findDependencies(ctx, &in); err != nil || len(in.Archived) != want {
				t.Errorf("tenant %q can depend on %d elements: %v", tenant, len(in.Archived), err)
			}
		}
		if _, err := h.loop.Gang(ctx, id); !errors.Is(err, gang.ErrNotFound) {
			t.Errorf("the array as a gang: %v", err)
		}
		if _, err := h.loop.Array(ctx, id.Element(5), ""); !errors.Is(err, gang.ErrNotFound) {
			t.Errorf("an element as an array: %v", err)
		}
	})
}
