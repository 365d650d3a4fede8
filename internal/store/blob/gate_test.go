package blob

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
)

func TestWriteGate_HoldsBackEveryChange(t *testing.T) {
	s, err := Open(t.Context(), "file://"+t.TempDir())
	if err == nil {
		err = s.Publish(t.Context(), "a/old", "content")
	}
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	errShut := errors.New("the gate is shut")
	shutAfter := func(passes int) context.Context {
		return WithWriteGate(t.Context(), func(context.Context) error {
			passes--
			if passes < 0 {
				return errShut
			}
			return nil
		})
	}
	put := func(ctx context.Context) error {
		_, err := s.PutContent(ctx, "a/", strings.NewReader("result"), "", "")
		return err
	}
	for name, err := range map[string]error{
		"publish":               s.Publish(shutAfter(0), "a/new", "content"),
		"replace":               s.Replace(shutAfter(0), "a/log", []byte("content"), ""),
		"remove":                s.Remove(shutAfter(0), "a/old"),
		"upload":                put(shutAfter(0)),
		"an upload in progress": put(shutAfter(1)),
	} {
		if !errors.Is(err, errShut) {
			t.Errorf("%s: got %v", name, err)
		}
	}
	if keys, err := s.Keys(t.Context(), "a/"); !slices.Equal(keys, []string{"a/old"}) {
		t.Errorf("the store holds %v: %v", keys, err)
	}
}
