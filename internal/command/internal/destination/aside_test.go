package destination

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
)

type files = map[string]string

func write(dir string, content files) error {
	var err error
	for name, text := range content {
		path := filepath.Join(dir, name)
		err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644))
	}
	return err
}

// download stages and publishes files as a command does.
func download(path, id string, content files) error {
	dir, err := StagingDir(path)
	if err != nil {
		return err
	}
	tree := StagingName(dir)
	if err := errors.Join(os.Mkdir(tree, 0o755), write(tree, content)); err != nil {
		return err
	}
	_, err = Publish(tree, path, id)
	return err
}

// read returns the files below dir, without gangd's own.
func read(t *testing.T, dir string) files {
	got := files{}
	must(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() || entry.Name() == MarkerName || entry.Name() == ".gitignore" {
			return err
		}
		text, err := os.ReadFile(filepath.Join(dir, name))
		got[name] = string(text)
		return err
	}))
	return got
}

func wantFiles(t *testing.T, dir string, want files) {
	t.Helper()
	if got := read(t, dir); !maps.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestPublish_MovesAnEarlierDownloadAside(t *testing.T) {
	for _, path := range []string{"../out", "../out/", "../link", "../link/", "."} {
		t.Run(path, func(t *testing.T) {
			top := t.TempDir()
			t.Chdir(top)
			must(t, errors.Join(download("out", "a-1", files{"model": "1", "d/log": "1"}), os.Symlink("out", "link")))
			must(t, write("out", files{"notes": "mine", "d/log": "edited"}))
			t.Chdir("out")

			must(t, download(path, "a-2", files{"model": "2"}))

			wantFiles(t, top, files{"out/model": "2", "out.a-1/model": "1", "out.a-1/d/log": "edited", "out.a-1/notes": "mine"})
			wantFiles(t, ".", files{"model": "2"})
			if !IsDownload("../out.a-1") {
				t.Error("what was moved aside is not marked as a download")
			}
		})
	}
}

func TestPublish_TheSameGangAgainKeepsOnlyWhatDiffers(t *testing.T) {
	t.Chdir(t.TempDir())
	must(t, download("out", "a", files{"0/model": "1"}))
	whole := files{"0/model": "1", "1/model": "2"}
	must(t, download("out", "a", whole))
	wantFiles(t, ".", files{"out/0/model": "1", "out/1/model": "2"})

	for _, edit := range []string{"x", "y"} {
		must(t, write("out", files{"0/model": edit}))
		must(t, download("out", "a", whole))
	}
	wantFiles(t, "out", whole)
	wantFiles(t, "out.a", files{"0/model": "x", "1/model": "2"})
	wantFiles(t, "out.a.2", files{"0/model": "y", "1/model": "2"})
}

func TestPublish_TrustsNoMarker(t *testing.T) {
	t.Chdir(t.TempDir())
	must(t, download("out", "a-1", files{"model": "1", MarkerName + "/copied": "by the program"}))
	must(t, download("out", "a-2", files{"model": "2", MarkerName: `{"id": "copied"}`}))
	must(t, download("out", "a-3", files{"model": "3"}))
	must(t, write("out", files{MarkerName: `{"id": "/../../elsewhere"}`}))
	must(t, download("out", "a-4", nil))
	wantFiles(t, ".", files{"out.a-1/model": "1", "out.a-2/model": "2", "out.unknown/model": "3"})
}

// The name is too long for a suffix, so the earlier download cannot leave, as with a mount point.
func TestPublish_KeepsAnEarlierDownloadInsideIfItCannotLeave(t *testing.T) {
	path := filepath.Join(t.TempDir(), strings.Repeat("x", 255))
	for _, id := range []string{"1", "2", "3"} {
		must(t, download(path, id, files{"model": id}))
	}
	wantFiles(t, path, files{"model": "3", ".gangd-earlier.1/model": "1", ".gangd-earlier.2/model": "2"})
}

func TestPublish_ConcurrentDownloadsStayWhole(t *testing.T) {
	t.Chdir(t.TempDir())
	const downloads = 16
	var group sync.WaitGroup
	for i := range downloads {
		group.Go(func() {
			id := fmt.Sprint(i)
			if err := download("out", id, files{"a": id, "b": id, "c/d": id}); err != nil {
				t.Error(err)
			}
		})
	}
	group.Wait()
	dirs, _ := filepath.Glob("*")
	for _, dir := range dirs {
		marker, _ := ReadMarker(dir)
		wantFiles(t, dir, files{"a": marker.ID, "b": marker.ID, "c/d": marker.ID})
	}
	if len(dirs) != downloads {
		t.Errorf("got the directories %q, want %d", dirs, downloads)
	}
}

func TestPublishFile_KeepsADifferentFile(t *testing.T) {
	t.Chdir(t.TempDir())
	written := time.Date(2026, 1, 31, 15, 45, 2, 0, time.Local)
	for _, text := range []string{"1", "2", "2", "3"} {
		must(t, write(".", files{"staged": text}))
		_, err := PublishFile("staged", "sea.mp4")
		must(t, errors.Join(err, os.Chtimes("sea.mp4", written, written)))
	}
	wantFiles(t, ".", files{"sea.mp4": "3", "sea.20260131-154502.mp4": "1", "sea.20260131-154502.2.mp4": "2"})
}
