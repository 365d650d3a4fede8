package gangs

// CheckpointsTrusted reports whether no tenant's code can have written the gang's checkpoints.
func (g *Gang) CheckpointsTrusted() bool { return g.rec.RootVersion != 0 }

// TrustCheckpoints marks the checkpoints of a gang that is being accepted as trusted. The caller has found that this
// version of its template sets no user, and therefore runs no tenant's code.
func (t *Table) TrustCheckpoints(g *Gang, version uint64) {
	if g.spec.Checkpoint != nil && t.requireCandidate(g) {
		g.rec.RootVersion = version
	}
}

// RecordTemplateVersion records the template version of a new attempt. If it is not the version that TrustCheckpoints was
// given, the checkpoints are no longer trusted, because the new version may set a user.
func (t *Table) RecordTemplateVersion(g *Gang, version uint64) {
	if g.CheckpointsTrusted() && g.rec.RootVersion != version {
		t.edit(g).RootVersion = 0
	}
}
