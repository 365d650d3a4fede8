package mailbox

import (
	"errors"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

func TestARequestThatMeetsTheEndOfATermIsAnswered(t *testing.T) {
	r := NewReplies(2)
	_, waits, err := r.Expect()
	if err != nil {
		t.Fatal(err)
	}
	r.Abandon(gang.ErrNotLeading)
	if err, _ := (<-waits).(error); !errors.Is(err, gang.ErrNotLeading) {
		t.Errorf("who waited is answered with %v", err)
	}
	if _, _, err := r.Expect(); !errors.Is(err, gang.ErrNotLeading) {
		t.Errorf("who comes later is told %v", err)
	}
}

func TestNoMoreWaitThanMay(t *testing.T) {
	r := NewReplies(1)
	reply, answer, err := r.Expect()
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := r.Expect(); !errors.Is(err, gang.ErrOverloaded) {
		t.Errorf("one too many is told %v", err)
	}
	if _, _, err := r.ExpectAnyway(); err != nil {
		t.Errorf("who must not wait is told %v", err)
	}
	r.Give(reply, "yes")
	if got := <-answer; got != "yes" {
		t.Errorf("the answer is %v", got)
	}
	r.Drop(reply) // it is answered already
}

func TestWatchersAreToldOnceHoweverOftenItChanges(t *testing.T) {
	w := NewWatchers[string](1)
	poked, forget, err := w.Add("a")
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := w.Add("b"); !errors.Is(err, gang.ErrOverloaded) {
		t.Errorf("one too many is told %v", err)
	}
	w.Poke("b")
	w.Poke("a")
	w.Poke("a")
	<-poked
	select {
	case <-poked:
		t.Error("there are two pokes")
	default:
	}
	forget()
	if w.Len() != 0 {
		t.Errorf("%d watch", w.Len())
	}
}
