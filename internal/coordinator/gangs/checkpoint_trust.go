package gangs

// CheckpointsTrusted reports whether no tenant's code can have written the gang's checkpoints.
func (g *Gang) CheckpointsTrusted() bool { return g.rec.RootVersion != 0 }

// TrustCheckpoints marks the checkpoints of a gang that is being accepted as trusted, because its template version
// sets no user.
func (t *Table) TrustCheckpoints(g *Gang, version uint64) {
	if g.spec.Checkpoint != nil && t.isCandidate(g) {
		g.rec.RootVersion = version
	}
}

// LaunchedWith clears the mark of TrustCheckpoints if an attempt uses another template version, which may set a user.
func (t *Table) LaunchedWith(g *Gang, version uint64) {
	if g.CheckpointsTrusted() && g.rec.RootVersion != version {
		t.edit(g).RootVersion = 0
	}
}
