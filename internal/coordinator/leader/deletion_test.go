package leader

import (
	"context"
	"errors"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

func TestWithdraw_BlocksSubmissionsThatReferenceTheGang(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
		const array gang.ID = "draft-00000000"
		g := &gang.Record{ID: array.Element(0), Array: &gang.ArrayElement{ID: array}}
		specs := []gang.Spec{
			{Checkpoint: &gang.Checkpoint{ResumeFrom: g.ID}},
			{After: []gang.Dependency{{Gang: string(array)}}},
		}
		expect := func(delayed bool) {
			for _, spec := range specs {
				if _, err := h.loop.Submit(ctx, []gang.Spec{spec}); errors.Is(err, gang.ErrNotNow) != delayed {
					t.Errorf("during the deletion: %t; a submission gets %v", delayed, err)
				}
			}
		}
		removed := errors.New("removed")
		err := h.loop.Withdraw(ctx, g, func() error {
			expect(true)
			return removed
		})
		if !errors.Is(err, removed) {
			t.Errorf("got %v", err)
		}
		expect(false)
	})
}

func TestInherited_FailsOnDeposedLeader(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
		h.withLock(func() { h.commitErr = errors.New("another agent leads") })
		if _, err := h.loop.Inherited(ctx, "sea-00000000"); !errors.Is(err, gang.ErrNotLeading) {
			t.Errorf("got %v", err)
		}
	})
}
