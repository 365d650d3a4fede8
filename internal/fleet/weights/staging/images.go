package staging

import (
	"maps"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
)

// repository returns a name that is the same for all tags of one image.
func repository(pin gang.Pin) string {
	_, reference, _ := strings.Cut(pin.Name, ":")
	if !pin.Private() {
		if ref, ok := gang.ParseImage(reference); ok {
			return ref.Repository()
		}
	}
	return pin.Name
}

// indexImageTag records a new version among the tags of its image, and drops the tags that no node has.
func (s *Stager) indexImageTag(v *version) {
	if !v.pin.Layered {
		return
	}
	for name, tags := range s.tags {
		maps.DeleteFunc(tags, func(digest string, _ int64) bool { return s.versions[digest] == nil && !s.tree.Knows(digest) })
		if len(tags) == 0 {
			delete(s.tags, name)
		}
	}
	name := repository(v.pin)
	if s.tags[name] == nil {
		s.tags[name] = make(map[string]int64)
	}
	v.tags = s.tags[name]
	v.tags[v.pin.Digest] = v.pin.DiskBytes()
}

// missingBytes estimates how much a node must download and unpack. The Stager reads no manifests, so it assumes that
// two tags of an image differ by the difference of their sizes.
func (s *Stager) missingBytes(now time.Time, node string, pin gang.Pin) int64 {
	size := pin.DiskBytes()
	missing := size
	if v := s.versions[pin.Digest]; v != nil {
		for digest, other := range v.tags {
			if state, _ := s.tree.State(now, node, digest); state == weights.Ready {
				missing = min(missing, max(size-other, other-size))
			}
		}
	}
	return missing
}
