package videos

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"github.com/gangd/gangd/internal/command/internal/destination"
)

// journalSuffix ends the name of a journal. In a directory of videos, it is the whole name.
const journalSuffix = ".gangd-videos"

// output is where videos are saved: one file, or a directory.
type output struct {
	// path is the value of -o.
	path string
	dir  string
	// fileName is empty if the output is a directory.
	fileName string
}

// newOutput interprets -o. With isBatch, the path must be a directory.
func newOutput(path string, isBatch bool) (output, error) {
	path = cmp.Or(path, ".")
	info, err := os.Stat(path)
	exists := err == nil
	switch {
	case exists && info.IsDir(), !exists && (isBatch || strings.HasSuffix(path, "/")):
		return output{path: path, dir: path}, nil
	case isBatch:
		return output{}, fmt.Errorf("with -f, -o must be a directory, but %s is a file", path)
	case exists && !info.Mode().IsRegular():
		return output{}, fmt.Errorf("-o must be a regular file or a directory, but %s is neither", path)
	}
	return output{path: path, dir: filepath.Dir(path), fileName: filepath.Base(path)}, nil
}

func (o output) journalName() string {
	if o.fileName == "" {
		return journalSuffix
	}
	return "." + o.fileName + journalSuffix
}

func (o output) journalPath() string { return filepath.Join(o.dir, o.journalName()) }

func (o output) hasJournal() bool {
	_, err := os.Lstat(o.journalPath())
	return err == nil
}

// createPartial creates a hidden file for a download.
func (o output) createPartial() (*os.File, error) {
	name := o.journalName() + "." + rand.Text()[:12] + destination.PartialSuffix
	return os.OpenFile(filepath.Join(o.dir, name), os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o644)
}

// checkWritable returns an error if a download could not be saved.
func (o output) checkWritable() error {
	probe, err := o.createPartial()
	if err != nil {
		return err
	}
	return errors.Join(probe.Close(), os.Remove(probe.Name()))
}

// removePartials removes the downloads that a killed command has left. No other command may be using the output.
func (o output) removePartials() {
	entries, _ := os.ReadDir(o.dir) // a file that remains does no harm
	for _, entry := range entries {
		if strings.HasPrefix(entry.Name(), o.journalName()+".") && strings.HasSuffix(entry.Name(), destination.PartialSuffix) {
			_ = os.Remove(filepath.Join(o.dir, entry.Name()))
		}
	}
}

// savedFile describes a video that is under its final name.
type savedFile struct {
	name, sha256 string
	// extension is the one that fits the content.
	extension string
	// aside is the new path of a different file that had the name, or "".
	aside string
}

// save calls download on a hidden file, and then gives that file the job's name.
func (o output) save(j *job, download func(io.Writer) error) (result savedFile, err error) {
	file, err := o.createPartial()
	if err != nil {
		return result, err
	}
	defer os.Remove(file.Name()) // already renamed on success
	defer file.Close()
	hash := sha256.New()
	if err := download(io.MultiWriter(file, hash)); err != nil {
		return result, err
	}
	result = savedFile{sha256: fmt.Sprintf("%x", hash.Sum(nil)), extension: extensionOf(file)}
	result.name = cmp.Or(o.fileName, j.name+result.extension)
	if err := errors.Join(file.Sync(), file.Close()); err != nil {
		return result, err
	}
	result.aside, err = destination.PublishFile(file.Name(), filepath.Join(o.dir, result.name))
	return result, err
}

// extensionOf returns the extension for a video in one of the API's formats.
func extensionOf(file io.ReaderAt) string {
	head := make([]byte, 512)
	n, _ := file.ReadAt(head, 0) // the file may be shorter
	switch http.DetectContentType(head[:n]) {
	case "image/gif":
		return ".gif"
	case "video/webm":
		return ".webm"
	}
	return ".mp4"
}

// holds reports whether the output has a file with this name and SHA-256.
func (o output) holds(name, wantSHA256 string) bool {
	file, err := os.Open(filepath.Join(o.dir, name))
	if err != nil {
		return false
	}
	defer file.Close()
	hash := sha256.New()
	_, err = io.Copy(hash, file)
	return err == nil && fmt.Sprintf("%x", hash.Sum(nil)) == wantSHA256
}
