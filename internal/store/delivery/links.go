package delivery

import (
	"context"
	"fmt"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/dirtar"
)

// linksName names the manifest of a runner's result directory. It has only the omitted links, which are too many for
// the gang's record. The record lists the archive, because a result counts only once the leader has accepted it.
const linksName = "%d-%d.links"

// PutResult stores a runner's result directory as an archive, and records the links that it omits.
func PutResult(ctx context.Context, store *blob.Store, r Ref, files *dirtar.Listing) (gang.Artifact, error) {
	a, err := PutArchive(ctx, store, r.Gang, files)
	m := Manifest{OmittedLinks: files.OmittedLinks()}
	if err != nil || len(m.OmittedLinks) == 0 {
		return a, err
	}
	key := manifestPrefix(r.Gang) + fmt.Sprintf(linksName, r.Attempt, r.Member)
	return a, store.Replace(ctx, key, gang.Encode(m), "application/json")
}
