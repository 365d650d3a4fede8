package partial

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

const (
	// startTimeout is how long the first manifest of an announced upload is awaited.
	startTimeout     = time.Minute
	maxManifestBytes = 64 << 20
)

// Reader finds partial output.
type Reader struct{ Store *blob.Store }

// List returns the partial output of an attempt or, for 0, of the newest that has any. It lists
// the manifests, because the record lacks those of keepers that were killed or cut off.
func (r Reader) List(ctx context.Context, g *gang.Record, attempt int) (out gang.PartialOutput, err error) {
	manifests := make(map[int]map[int]string) // keys by attempt and member
	for _, n := range g.PartialAttempts() {
		manifests[n] = make(map[int]string)
	}
	err = r.Store.Walk(ctx, manifestPrefix(g.ID), func(o blob.Object) error {
		var n, member int
		if _, err := fmt.Sscanf(path.Base(o.Key), manifestName, &n, &member); err == nil {
			if manifests[n] == nil {
				manifests[n] = make(map[int]string)
			}
			if manifests[n][member] == "" || !strings.HasSuffix(o.Key, progressSuffix) {
				manifests[n][member] = o.Key
			}
		}
		return nil
	})
	if err != nil {
		return out, err
	}
	for _, n := range slices.Backward(slices.Sorted(maps.Keys(manifests))) {
		if !hasFiles(out) && (attempt == 0 || attempt == n) {
			older := gang.PartialOutput{Attempt: n, Attempts: out.Attempts}
			if err := r.read(ctx, g, n, manifests[n], &older); err != nil {
				return out, err
			}
			if !hasFiles(older) && older.Warnings == nil {
				continue // it left only empty directories
			}
			if hasFiles(older) || out.Attempt == 0 {
				for _, warning := range out.Warnings {
					older.Warnings = append(older.Warnings, fmt.Sprintf("attempt %d left no files: %s", out.Attempt, warning))
				}
				if attempt == 0 {
					older.Attempts = nil // the later ones have no files
				}
				out = older
			}
		}
		out.Attempts = append(out.Attempts, n)
	}
	slices.SortStableFunc(out.Parts, func(a, b gang.OutputPart) int { return cmp.Compare(a.Member, b.Member) })
	return out, nil
}

func hasFiles(o gang.PartialOutput) bool { return o.Parts != nil || o.UploadingUntil != 0 }

func (r Reader) read(ctx context.Context, g *gang.Record, attempt int, manifests map[int]string, out *gang.PartialOutput) error {
	add := func(member int, m manifest) {
		out.Parts = append(out.Parts, m.Parts...)
		if m.Deadline > gang.Millis(time.Now()) {
			out.UploadingUntil = max(out.UploadingUntil, m.Deadline)
		} else if m.Deadline != 0 {
			m.Warning = "files are missing, because its node has not finished uploading them; it may be down, busy or cut off from the blob store"
		}
		if m.Warning != "" {
			out.Warnings = append(out.Warnings, fmt.Sprintf("member %d: %s", member, m.Warning))
		}
	}
	for _, p := range g.Partial {
		switch {
		case p.Attempt != attempt:
		case p.Key != "":
			add(p.Member, manifest{Parts: []gang.OutputPart{p.OutputPart}, Warning: p.Warning})
		case manifests[p.Member] == "":
			add(p.Member, manifest{Deadline: p.Ended + startTimeout.Milliseconds()})
		}
	}
	for _, member := range slices.Sorted(maps.Keys(manifests)) {
		content, err := r.Store.ReadRange(ctx, manifests[member], 0, maxManifestBytes)
		if err != nil {
			return err
		}
		var m manifest
		if err := json.Unmarshal(content, &m); err != nil {
			m = manifest{Warning: "its files are missing, because " + manifests[member] + " is damaged"}
		}
		add(member, m)
	}
	return nil
}
