package blob

import (
	"fmt"
	"slices"
	"testing"

	"github.com/gangd/gangd/internal/store/blob/blobtest"
)

// listScanner selects the names in want, which is sorted.
type listScanner struct{ want, got []string }

func (s *listScanner) Seek(name string) string {
	if i, _ := slices.BinarySearch(s.want, name); i < len(s.want) {
		return s.want[i]
	}
	return "z"
}

func (s *listScanner) Visit(name string, _ Object) { s.got = append(s.got, name) }

func TestScan_VisitsSelectedObjects(t *testing.T) {
	var names []string
	for i := range 2 * skipPageSize {
		names = append(names, fmt.Sprintf("%03d", i))
	}
	for _, url := range []string{"file://" + t.TempDir(), blobtest.NewS3(t).URL} {
		s, err := Open(t.Context(), url)
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		for _, name := range names {
			if err := s.Mark(t.Context(), "in/"+name); err != nil {
				t.Fatal(err)
			}
		}
		for _, want := range [][]string{nil, names, names[50:], {"010", "109", "150", "199"}} {
			scanner := listScanner{want: want}
			if err := s.Scan(t.Context(), "in/", &scanner); err != nil || !slices.Equal(scanner.got, want) {
				t.Errorf("%s: got %v, %v; want %v", url, scanner.got, err, want)
			}
		}
	}
}
