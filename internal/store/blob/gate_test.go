package blob

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
)

func TestWriteGate_BlocksEveryChange(t *testing.T) {
	s, err := Open(t.Context(), "file://"+t.TempDir())
	if err == nil {
		err = s.Publish(t.Context(), "a/old", "content")
	}
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	errClosed := errors.New("the gate is shut")
	closeAfter := func(passes int) context.Context {
		return WithWriteGate(t.Context(), func(context.Context) error {
			passes--
			if passes < 0 {
				return errClosed
			}
			return nil
		})
	}
	put := func(ctx context.Context) error {
		_, err := s.PutContent(ctx, "a/", strings.NewReader("result"), "", "")
		return err
	}
	for name, err := range map[string]error{
		"publish":               s.Publish(closeAfter(0), "a/new", "content"),
		"replace":               s.Replace(closeAfter(0), "a/log", []byte("content"), ""),
		"remove":                s.Remove(closeAfter(0), "a/old"),
		"upload":                put(closeAfter(0)),
		"an upload in progress": put(closeAfter(1)),
	} {
		if !errors.Is(err, errClosed) {
			t.Errorf("%s: got %v, want the gate's error", name, err)
		}
	}
	if keys, err := s.Keys(t.Context(), "a/"); !slices.Equal(keys, []string{"a/old"}) {
		t.Errorf("Keys = %v, %v, want only a/old", keys, err)
	}
}
