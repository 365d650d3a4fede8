package mailbox

import (
	"errors"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

func TestReplies_CloseAnswersPendingRequests(t *testing.T) {
	r := NewReplies(2)
	_, pending, err := r.Expect()
	if err != nil {
		t.Fatal(err)
	}
	r.Close(gang.ErrNotLeading)
	if err, _ := (<-pending).(error); !errors.Is(err, gang.ErrNotLeading) {
		t.Errorf("the pending request got %v, want ErrNotLeading", err)
	}
	if _, _, err := r.Expect(); !errors.Is(err, gang.ErrNotLeading) {
		t.Errorf("Expect after Close = %v, want ErrNotLeading", err)
	}
}

func TestReplies_LimitsPendingRequests(t *testing.T) {
	r := NewReplies(1)
	id, answer, err := r.Expect()
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := r.Expect(); !errors.Is(err, gang.ErrOverloaded) {
		t.Errorf("error beyond the limit = %v, want ErrOverloaded", err)
	}
	if _, _, err := r.ExpectUnlimited(); err != nil {
		t.Errorf("ExpectUnlimited = %v, want nil", err)
	}
	r.Deliver(id, "yes")
	if got := <-answer; got != "yes" {
		t.Errorf("reply = %v, want yes", got)
	}
	r.Drop(id) // already answered
}

func TestWatchers_CoalescesNotifications(t *testing.T) {
	w := NewWatchers[string](1)
	notified, unsubscribe, err := w.Add("a")
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := w.Add("b"); !errors.Is(err, gang.ErrOverloaded) {
		t.Errorf("error beyond the limit = %v, want ErrOverloaded", err)
	}
	w.Notify("b")
	w.Notify("a")
	w.Notify("a")
	<-notified
	select {
	case <-notified:
		t.Error("two notifications were delivered, want one")
	default:
	}
	unsubscribe()
	if w.Len() != 0 {
		t.Errorf("Len = %d after unsubscribing, want 0", w.Len())
	}
}
