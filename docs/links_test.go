package docs

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	linkRule     = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	headingRule  = regexp.MustCompile(`^#+ (.*)`)
	notInAnchors = regexp.MustCompile(`[^a-z0-9_ -]`)
)

// document holds the heading anchors and the link targets of a Markdown page.
type document struct {
	anchors map[string]bool
	links   []string
}

func readDocument(t *testing.T, name string) (d document) {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	d.anchors = make(map[string]bool)
	quoted := false
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(strings.TrimSpace(line), "```") {
			quoted = !quoted
		}
		if quoted {
			continue
		}
		if m := headingRule.FindStringSubmatch(strings.TrimSpace(line)); m != nil {
			d.anchors[strings.ReplaceAll(notInAnchors.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-")] = true
		}
		for _, m := range linkRule.FindAllStringSubmatch(line, -1) {
			d.links = append(d.links, m[1])
		}
	}
	return d
}

// Every link to another page of this repository, or to a heading on one, must resolve.
func TestLinks_Resolve(t *testing.T) {
	documents := make(map[string]document)
	err := filepath.WalkDir("..", func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && path != ".." && strings.HasPrefix(d.Name(), ".") {
			return filepath.SkipDir
		}
		if filepath.Ext(path) == ".md" {
			documents[path] = readDocument(t, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	if len(documents) < 5 {
		t.Fatalf("there are %d pages only", len(documents))
	}
	for path, d := range documents {
		for _, link := range d.links {
			if strings.Contains(link, "://") {
				continue
			}
			name, anchor, _ := strings.Cut(link, "#")
			to := path
			if name != "" {
				to = filepath.Join(filepath.Dir(path), name)
			}
			if _, err := os.Stat(to); err != nil {
				t.Errorf("%s links to %s: %v", path, link, err)
			} else if anchor != "" && !documents[to].anchors[anchor] {
				t.Errorf("%s links to %s, which has no such part", path, link)
			}
		}
	}
}
