package videos

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"syscall"

	"github.com/gangd/gangd/gangd/client"
)

// journal records the videos that were requested for one output. It is a file of JSON lines, to which any number of
// commands may append.
//
// Invariant: all that determines an idempotency key is on disk before the key is sent. The other entries only save
// requests, so losing one never makes a video be charged twice.
type journal struct {
	file *os.File
	// batch is random, so that another output, or one that was deleted and made again, gets other videos.
	batch string
	// earlier holds the last entry of each job's latest try, by digest, as of when the journal was opened.
	earlier map[string]entry
}

// entry is a line of a journal. It has either Batch, or a job's digest and what is known about one try.
type entry struct {
	Batch string `json:"batch,omitempty"`

	Digest string `json:"digest,omitempty"`
	Try    int    `json:"try,omitempty"`
	// ID is set once the video was accepted. The remaining fields are set once it was saved.
	ID     string        `json:"id,omitempty"`
	File   string        `json:"file,omitempty"`
	SHA256 string        `json:"sha256,omitempty"`
	Video  *client.Video `json:"video,omitempty"`
}

// openJournal opens the journal of an output, and creates both if necessary.
func openJournal(out output) (*journal, error) {
	j := new(journal)
	if err := j.open(out); err != nil {
		j.close()
		if e, ok := errors.AsType[*fs.PathError](err); ok && e.Path != out.journalPath() {
			err = e.Err // without the name of a temporary file
		}
		return nil, fmt.Errorf("cannot write to %s: %w", out.path, err)
	}
	return j, nil
}

func (j *journal) open(out output) (err error) {
	if err := os.MkdirAll(out.dir, 0o755); err != nil {
		return err
	}
	j.file, err = os.OpenFile(out.journalPath(), os.O_CREATE|os.O_RDWR|os.O_APPEND|syscall.O_NOFOLLOW, 0o666)
	if err != nil {
		return err
	}
	// Each command holds a shared lock, so one that gets the exclusive lock is alone. Where the file system has no
	// locks, partial downloads are not removed.
	if syscall.Flock(int(j.file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) == nil {
		out.removePartials()
	}
	_ = syscall.Flock(int(j.file.Fd()), syscall.LOCK_SH)
	if err := out.checkWritable(); err != nil {
		return err
	}
	if err := j.read(); err != nil || j.batch != "" {
		return err
	}
	if err := j.appendDurably(entry{Batch: rand.Text()}); err != nil {
		return err
	}
	return j.read() // if two commands start at once, the first line counts for both
}

// read loads the entries. It skips a line that a crash has cut short.
func (j *journal) read() error {
	content, err := io.ReadAll(io.NewSectionReader(j.file, 0, math.MaxInt64))
	if err != nil {
		return err
	}
	j.earlier = make(map[string]entry)
	for line := range bytes.Lines(content) {
		var e entry
		if json.Unmarshal(line, &e) != nil {
			continue
		}
		j.batch = cmp.Or(j.batch, e.Batch)
		if e.Digest != "" && e.Try >= j.earlier[e.Digest].Try {
			j.earlier[e.Digest] = e
		}
	}
	return nil
}

func (j *journal) close() { _ = j.file.Close() }

// append adds an entry with a single write. The newline comes first, so that it also ends a line that was cut short.
func (j *journal) append(e entry) error {
	line, err := json.Marshal(e)
	if err != nil {
		return err
	}
	_, err = j.file.Write(append([]byte("\n"), line...))
	return err
}

func (j *journal) appendDurably(e entry) error {
	if err := j.append(e); err != nil {
		return err
	}
	return j.file.Sync()
}

// key returns the idempotency key of a job's current try.
func (j *journal) key(of *job) string { return fmt.Sprintf("%s-%s-%d", j.batch, of.digest, of.try) }

// nextTry gives up a job's current video, so that its next request creates another.
func (j *journal) nextTry(of *job) error {
	of.try++
	return j.appendDurably(entry{Digest: of.digest, Try: of.try})
}

func (j *journal) recordAccepted(of *job, id string) error {
	return j.append(entry{Digest: of.digest, Try: of.try, ID: id})
}

func (j *journal) recordSaved(of *job, file savedFile) error {
	// Signed links give access to the video, and soon expire.
	video := *of.video
	video.Links = nil
	video.URLs = nil
	video.URLsExpireAt = 0
	return j.append(entry{Digest: of.digest, Try: of.try, ID: video.ID, File: file.name, SHA256: file.sha256, Video: &video})
}
