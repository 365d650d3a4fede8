package docs

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Errors, alerts, doctor's advice and comments name pages by their path in the repository.
func TestPaths_InSourceFilesExist(t *testing.T) {
	grep := exec.CommandContext(t.Context(), "git", "grep", "-InoE", `docs/[a-z/-]+\.md(#[a-z0-9_-]+)?`, "--", ":!*.md", ":!e2e/compat/testdata")
	grep.Dir = ".."
	found, err := grep.Output() // git grep fails if nothing matches
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile(`(?m)^(.*):docs/([^#\n]+)#?(.*)$`).FindAllStringSubmatch(string(found), -1) {
		place := m[1]
		page := m[2]
		anchor := m[3]
		if _, err := os.Stat(page); err != nil {
			t.Errorf("%s: %v", place, err)
		} else if anchor != "" && !readDocument(t, page).anchors[anchor] {
			t.Errorf("%s: %s has no heading %q", place, page, anchor)
		}
	}
}

func TestReadme_LinksToEveryPage(t *testing.T) {
	links := readDocument(t, "../README.md").links
	err := filepath.WalkDir(".", func(path string, _ fs.DirEntry, err error) error {
		if strings.HasSuffix(path, ".md") && !slices.Contains(links, "docs/"+filepath.ToSlash(path)) {
			t.Errorf("README.md does not link to %s", path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
