package client

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The layout is that of huggingface_hub 1.32.
func TestModelDir_SharedBlobs(t *testing.T) {
	const repository, marker = "hub/models--acme--tiny/", "hub/blobs/.huggingface-shared-blobs"
	for name, c := range map[string]struct {
		blob, omit string
		accepted   bool
	}{
		"a shared blob":            {blob: "../../blobs/aa/hash", accepted: true},
		"no marker":                {blob: "../../blobs/aa/hash", omit: marker},
		"a missing blob":           {blob: "../../blobs/aa/missing"},
		"a blob linked to outside": {blob: "../../blobs/aa/link"},
		"a similar directory":      {blob: "../../blobs-old/hash"},
		"another repository":       {blob: "../../models--acme--other/blobs/etag"},
		"a file outside the cache": {blob: "../../../token"},
	} {
		dir := t.TempDir()
		for file, content := range map[string]string{
			marker: "1\n", "hub/blobs/aa/hash": "weights", "hub/blobs/aa/link": "->../../../token", "token": "private",
			"hub/blobs-old/hash": "private", "hub/models--acme--other/blobs/etag": "private",
			repository + "refs/main": "c1", repository + "blobs/etag": "->" + c.blob, repository + "snapshots/c1/f": "->../../blobs/etag",
		} {
			path := filepath.Join(dir, file)
			err := os.MkdirAll(filepath.Dir(path), 0o700)
			if target, isLink := strings.CutPrefix(content, "->"); isLink {
				err = errors.Join(err, os.Symlink(target, path))
			} else if file != c.omit {
				err = errors.Join(err, os.WriteFile(path, []byte(content), 0o600))
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		for _, form := range []string{repository, repository + "snapshots/c1"} {
			d, err := openModelDir(filepath.Join(dir, form), "")
			if err != nil {
				t.Fatal(err)
			}
			_, listErr := d.list()
			data, readErr := d.readPiece(ManifestFile{Path: "f", Bytes: 7}, 0)
			if (listErr == nil) != c.accepted || (readErr == nil) != c.accepted || c.accepted && string(data) != "weights" {
				t.Errorf("%s, opened as %s: list returned %v, and readPiece %q, %v; want accepted = %v", name, form, listErr, data, readErr, c.accepted)
			}
			d.close()
		}
	}
}
