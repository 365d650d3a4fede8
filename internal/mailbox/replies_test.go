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
		t.Errorf("who waited is answered with %v", err)
	}
	if _, _, err := r.Expect(); !errors.Is(err, gang.ErrNotLeading) {
		t.Errorf("who comes later is told %v", err)
	}
}

func TestReplies_LimitsPendingRequests(t *testing.T) {
	r := NewReplies(1)
	reply, answer, err := r.Expect()
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := r.Expect(); !errors.Is(err, gang.ErrOverloaded) {
		t.Errorf("one too many is told %v", err)
	}
	if _, _, err := r.ExpectUnlimited(); err != nil {
		t.Errorf("who must not wait is told %v", err)
	}
	r.Deliver(reply, "yes")
	if got := <-answer; got != "yes" {
		t.Errorf("the answer is %v", got)
	}
	r.Drop(reply) // already answered
}

func TestWatchers_CoalescesNotifications(t *testing.T) {
	w := NewWatchers[string](1)
	notified, unsubscribe, err := w.Add("a")
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := w.Add("b"); !errors.Is(err, gang.ErrOverloaded) {
		t.Errorf("one too many is told %v", err)
	}
	w.Notify("b")
	w.Notify("a")
	w.Notify("a")
	<-notified
	select {
	case <-notified:
		t.Error("there are two pokes")
	default:
	}
	unsubscribe()
	if w.Len() != 0 {
		t.Errorf("%d watch", w.Len())
	}
}
