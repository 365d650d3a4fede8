package project

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/dirtar"
)

// maxEntriesShown is how many entries an error about the project's size lists.
const maxEntriesShown = 5

func (t *tree) checkLimits() error {
	advice := "List data and packages in .gitignore (if tracked, also git rm -r --cached them), and put them on a host volume or in an image"
	if len(t.followed) > 0 {
		advice += fmt.Sprintf(".\nThe targets of these links count too: %s. A link to an absolute path on storage that the nodes mount does not", shortList(t.followed))
	}
	switch {
	case len(t.files) == 0 && len(t.downloads) == 0:
		return fmt.Errorf("%s is empty, or git ignores all of its files", t.root)
	case len(t.files) > gang.MaxProjectFiles:
		entries := t.heaviest(func(file) int64 { return 1 }, countText)
		return fmt.Errorf("%d files exceed the limit of %d. Most are in:\n%s%s", len(t.files), gang.MaxProjectFiles, entries, advice)
	case len(t.dirs) > dirtar.MaxProjectDirs:
		return fmt.Errorf("%d empty directories exceed the limit of %d. List their parents in .gitignore", len(t.dirs), dirtar.MaxProjectDirs)
	case t.bytes > gang.MaxProjectBytes:
		entries := t.heaviest(file.Size, gang.FormatBytes)
		return fmt.Errorf("%s of files exceed the limit of %s. The largest are:\n%s%s", gang.FormatBytes(t.bytes), gang.FormatBytes(gang.MaxProjectBytes), entries, advice)
	}
	return nil
}

func countText(files int64) string {
	if files == 1 {
		return "1 file"
	}
	return fmt.Sprintf("%d files", files)
}

// heaviest returns a line for each of the top-level entries whose files have the largest total weight.
func (t *tree) heaviest(weight func(file) int64, format func(int64) string) string {
	sums := make(map[string]int64)
	for _, f := range t.files {
		top, _, isDirectory := strings.Cut(f.name, "/")
		if isDirectory {
			top += "/"
		}
		sums[top] += weight(f)
	}
	names := slices.SortedFunc(maps.Keys(sums), func(a, b string) int {
		return cmp.Or(cmp.Compare(sums[b], sums[a]), cmp.Compare(a, b))
	})
	names = names[:min(len(names), maxEntriesShown)]
	width := 0
	for _, name := range names {
		width = max(width, len(format(sums[name])))
	}
	var lines strings.Builder
	for _, name := range names {
		fmt.Fprintf(&lines, "  %-*s  %s\n", width, format(sums[name]), name)
	}
	return lines.String()
}
