package gangs

// CheckpointsTrusted reports whether no tenant's code can have written the gang's checkpoints.
func (g *Gang) CheckpointsTrusted() bool { return g.rec.RootVersion != 0 }

// TrustCheckpoints records that a gang is being accepted for a template version without a user.
func (t *Table) TrustCheckpoints(g *Gang, version uint64) {
	if g.spec.Checkpoint != nil && t.isCandidate(g) {
		g.rec.RootVersion = version
	}
}

// LaunchedWith ends that trust if an attempt uses another version, which may have a user.
func (t *Table) LaunchedWith(g *Gang, version uint64) {
	if g.CheckpointsTrusted() && g.rec.RootVersion != version {
		t.edit(g).RootVersion = 0
	}
}
