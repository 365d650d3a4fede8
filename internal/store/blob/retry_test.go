package blob

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
)

func TestRetriesAreBounded(t *testing.T) {
	s := openStore(t, "mem://")
	broken := &brokenCreator{}
	s.creator = broken
	if _, err := s.PutContent(t.Context(), "artifacts/sea-1/", strings.NewReader("x"), "", ""); !errors.Is(err, errBroken) {
		t.Fatalf("got %v", err)
	}
	if broken.calls != s.retry.attempts {
		t.Errorf("%d attempts, want %d", broken.calls, s.retry.attempts)
	}
}

var errBroken = errors.New("connection reset")

type brokenCreator struct{ calls int }

func (c *brokenCreator) create(context.Context, string, io.Reader, string) error {
	c.calls++
	return errBroken
}
