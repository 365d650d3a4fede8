package service

import (
	"errors"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/archive"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/blob/blobtest"
	"github.com/gangd/gangd/internal/video"
)

// newS3Service returns a service that stores its files on a fake S3, and a video to publish. The next write takes
// effect, but its response is lost.
func newS3Service(t *testing.T) (*Service, video.Publish) {
	server := blobtest.NewS3(t)
	store, err := blob.Open(t.Context(), server.URL)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { store.Close() })
	id := video.NewID("secret", "acme", "sea")
	file, err := store.PutContent(t.Context(), gang.ResultPrefix(id.GangID()), strings.NewReader("a sea"), ".mp4", "video/mp4")
	if err != nil {
		t.Fatal(err)
	}
	server.Plan("PUT", blobtest.CutResponse)
	return New(Config{Blobs: store, Archive: &archive.Videos{Store: store}}), video.Publish{ID: id, Files: video.Files{Video: file}}
}

func TestPublish_WritesManifestOnceOnS3(t *testing.T) {
	s, publication := newS3Service(t)
	other := publication
	other.Files.Video.SHA256 = strings.Repeat("0", 64)
	for _, c := range []struct {
		who   string
		epoch uint64
		what  video.Publish
		want  error
	}{
		{"a leader whose response is lost", 1, publication, nil},
		{"the next leader", 2, publication, nil},
		{"a leader with another file", 2, other, blob.ErrAlreadyPublished},
	} {
		if err := s.publish(t.Context(), gang.Fence{Epoch: c.epoch}, c.what); !errors.Is(err, c.want) {
			t.Errorf("%s: %v", c.who, err)
		}
	}
	var manifest video.Manifest
	if err := s.cfg.Blobs.ReadManifest(t.Context(), video.ManifestKey(publication.ID), &manifest); err != nil || manifest.Fence.Epoch != 1 {
		t.Errorf("the manifest is %+v, %v", manifest, err)
	}
}

func TestErase_IsPermanentOnS3(t *testing.T) {
	for _, c := range []struct {
		name                string
		published, archived bool
		late                error // the result of a late publication
	}{
		{"before it was published", false, false, blob.ErrAlreadyPublished},
		{"once it was published", true, false, nil}, // the same manifest exists, although its files are gone
		{"once it was archived", true, true, blob.ErrAlreadyPublished},
	} {
		t.Run(c.name, func(t *testing.T) {
			s, publication := newS3Service(t)
			publish := func() error { return s.publish(t.Context(), gang.Fence{Epoch: 1}, publication) }
			if c.published {
				if err := publish(); err != nil {
					t.Fatal(err)
				}
			}
			if c.archived {
				if err := s.cfg.Archive.Keep(t.Context(), video.Record{ID: publication.ID}); err != nil {
					t.Fatal(err)
				}
			}
			if err := s.erase(t.Context(), publication.ID); err != nil {
				t.Fatal(err)
			}
			if err := publish(); !errors.Is(err, c.late) {
				t.Errorf("a late publication returned %v", err)
			}
			if left, err := s.cfg.Blobs.Keys(t.Context(), gang.ResultPrefix(publication.ID.GangID())); len(left) > 0 || err != nil {
				t.Errorf("files remain: %v, %v", left, err)
			}
			if _, err := s.cfg.Archive.Find(t.Context(), publication.ID); !errors.Is(err, video.ErrNotFound) {
				t.Errorf("Find in the archive = %v, want ErrNotFound", err)
			}
		})
	}
}
