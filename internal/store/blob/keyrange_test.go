package blob

import (
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/store/blob/blobtest"
)

func TestRange_BothDirections(t *testing.T) {
	defer func(n int) { maxReversed = n }(maxReversed)
	maxReversed = 2
	for _, url := range []string{"file://" + t.TempDir(), blobtest.NewS3(t).URL} {
		s, err := Open(t.Context(), url)
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		for range 2 {
			if err := s.Mark(t.Context(), "in/a/1", "in/a/2", "in/a-b", "in/b/c/3", "in/d", "inn/x"); err != nil {
				t.Fatal(err)
			}
		}
		for r, want := range map[Range]string{
			{Folder: "in/", Limit: 9}:                               "a-b a/1 a/2 b/c/3 d",
			{Folder: "in/", From: "a/1", Limit: 2}:                  "a/2 b/c/3",
			{Folder: "in/", From: "b/c/4", Limit: 9}:                "d",
			{Folder: "in/", Reverse: true, Limit: 2}:                "d b/c/3",
			{Folder: "in/", From: "a/2", Reverse: true, Limit: 9}:   "a/1 a-b",
			{Folder: "in/", From: "b/c/2", Reverse: true, Limit: 1}: "a/2",
			{Folder: "absent/", Limit: 9}:                           "",
		} {
			if keys, err := s.Range(t.Context(), r); err != nil || strings.Join(keys, " ") != want {
				t.Errorf("%s: %+v: got %v, %v; want %s", url, r, keys, err, want)
			}
		}
	}
}
