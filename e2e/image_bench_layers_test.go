package e2e

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"github.com/gangd/gangd/internal/gang"
)

// layerChange is a shell command, and the entries that record its effect in a layer, in textLayer's notation.
type layerChange struct{ command, entries string }

// baseChange modifies the Debian and PyTorch base image, and removes all its files from the paths that stackListing prints.
var baseChange = layerChange{
	"rm -rf etc/issue* usr/share/doc opt/conda/include; mkdir -p etc opt/conda/include stack; echo new >etc/debian_version",
	"etc/ etc/.wh.issue etc/.wh.issue.net etc/debian_version=new usr/ usr/share/ usr/share/.wh.doc opt/ opt/conda/ opt/conda/include/ opt/conda/include/.wh..wh..opq",
}

// directoryChanges are applied to one directory by successive layers. @ stands for the directory's path.
var directoryChanges = []layerChange{{
	"mkdir @; cd @; mkdir gone back opaque merged to-file to-link; ln -s merged from-link; touch kept deleted replaced to-dir; for d in */; do touch $d/old; done",
	`@/ @/gone/ @/gone/old @/back/ @/back/old @/opaque/ @/opaque/old @/merged/ @/merged/old @/to-file/ @/to-file/old @/to-link/ @/to-link/old
	@/from-link->merged @/kept @/deleted @/replaced @/to-dir`,
}, {
	`cd @; rm -r deleted gone back opaque to-* from-link; mkdir opaque to-dir from-link; ln -s kept to-link
	touch to-file opaque/new merged/new to-dir/new from-link/own; echo second >replaced`,
	`@/ @/.wh.deleted @/.wh.gone @/.wh.back @/opaque/ @/opaque/.wh..wh..opq @/opaque/new @/merged/ @/merged/new @/to-file @/to-link->kept
	@/to-dir/ @/to-dir/new @/from-link/ @/from-link/own @/replaced=second`,
}, {
	"cd @; mkdir back; touch back/new; echo third >replaced",
	"@/ @/back/ @/back/new @/replaced=third",
}}

// stackListing prints the type, mode, link target and checksum of whatever stackChanges touch.
const stackListing = `find etc/issue* etc/debian_version usr/share/doc opt/conda/include stack \
	-printf '%p %y %m %l\n' -type f -exec sha256sum {} + 2>/dev/null | LC_ALL=C sort`

// stackChanges returns the changes of 60 layers. Each adds a directory, and alters those of the two layers below.
func stackChanges() []layerChange {
	layers := make([]layerChange, 60)
	layers[0] = baseChange
	for i := range layers {
		layers[i].entries += " stack/"
		for age, change := range directoryChanges[:min(i+1, len(directoryChanges))] {
			dir := fmt.Sprint("stack/", i-age)
			layers[i].command += "\n(" + strings.ReplaceAll(change.command, "@", dir) + ")\n"
			layers[i].entries += " " + strings.ReplaceAll(change.entries, "@", dir)
		}
	}
	return layers
}

func stackedLayers(t testing.TB) (layers []v1.Layer) {
	for _, change := range stackChanges() {
		layers = append(layers, textLayer(t, change.entries))
	}
	return layers
}

// checkStackedLayers makes both members compare their files with the result of running the layers' commands in a
// plain directory.
func (c *testCluster) checkStackedLayers(image string) {
	script := "umask 022\n"
	for _, change := range stackChanges() {
		script += change.command
	}
	cmd := exec.Command("sh", "-ec", script+stackListing)
	cmd.Dir = c.t.TempDir()
	want, err := cmd.CombinedOutput()
	if err != nil || len(want) == 0 {
		c.t.Fatalf("run the layers' commands: %v\n%s", err, want)
	}
	c.writeFile("listing", string(want))
	id := c.submitImageJob(image, "", "cd /; "+stackListing+` | diff "$GANGD_FILES_DIR/listing" -`, "listing")
	c.awaitState(id, importTimeout, gang.Succeeded)
	c.t.Logf("both members match a listing of %d lines", bytes.Count(want, []byte("\n")))
}

// textLayer builds a layer from words of the forms DIRECTORY/, LINK->TARGET, FILE=LINE and EMPTY-FILE.
func textLayer(t testing.TB, entries string) v1.Layer {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for entry := range strings.FieldsSeq(entries) {
		header := tar.Header{Name: entry, Mode: 0o644}
		content := ""
		if path, line, ok := strings.Cut(entry, "="); ok {
			header.Name = path
			header.Size = int64(len(line) + 1)
			content = line + "\n"
		} else if path, target, ok := strings.Cut(entry, "->"); ok {
			header.Name = path
			header.Typeflag = tar.TypeSymlink
			header.Linkname = target
		} else if strings.HasSuffix(entry, "/") {
			header.Typeflag = tar.TypeDir
			header.Mode = 0o755
		}
		must(t, w.WriteHeader(&header))
		_, err := io.WriteString(w, content)
		must(t, err)
	}
	must(t, w.Close())
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(archive.Bytes())), nil })
	must(t, err)
	return layer
}
